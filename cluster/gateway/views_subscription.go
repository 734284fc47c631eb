package gateway

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/mirror/exchange"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// viewSession.subscribe (views.go) creates a subscription when a node (a client or a device) opens a view. It has up to three
// goroutines. send forwards the changes of the shared copy (views_shared.go), once the node listens. reauthorize asks the
// authorization hook again at intervals. endAtRecheck ends the subscription at a recheck, which is a call of Silo.Recheck for the view.
//
// A message with Behind makes the node open the view again, and one with Denied makes it delete its copy. A message without a
// change confirms the node's copy: a device may show a copy only for a limited time after the last confirmation. So send sends
// such a message each time the hook has agreed again.

const (
	// viewAuthRetryDelay is the longest time until the hook is asked again after it could not decide.
	viewAuthRetryDelay = 10 * time.Second
	// defaultViewAuthInterval is used if Guest.Every is not set.
	defaultViewAuthInterval = 5 * time.Minute
)

// viewSubscription is one node's subscription to one view. Its goroutines end with ctx.
type viewSubscription struct {
	subscriber *viewSession
	view       *sharedView
	id         uint64
	ctx        context.Context
	cancel     context.CancelFunc
	allowed    chan struct{} // capacity one: the hook has allowed the view again, and the node has not been notified

	mu        sync.Mutex
	cells     exchange.Table // what the node has sent of its table
	compared  bool           // the comparison is finished; a subscription has only one
	listening bool
}

// compare takes more cells of the node's invertible Bloom lookup table (see package exchange), and tries to find the difference
// between the node's copy and the shared copy. Each request must at least double the table, so all attempts together cost twice
// as much as the last.
func (s *viewSubscription) compare(more []exchange.Cell) (*exchange.Message, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	n := len(s.cells) + len(more)
	if s.compared || n < min(max(2*len(s.cells), exchange.FirstCells), exchange.MaxCells) || n > exchange.MaxCells {
		s.cells = nil
		s.compared = true
		return nil, fmt.Errorf("received %d cells that the silo did not request. Open the view again: %w", len(more), wire.ErrDecode)
	}

	s.cells = append(s.cells, more...)
	answer := s.view.compare(s.cells)

	// Want asks for more cells. Without it the answer is final: the difference, or Behind.
	if answer.Want == 0 {
		s.cells = nil
		s.compared = true
	}

	return answer, nil
}

// reauthorize periodically checks whether the node may still read the view. It does so even while the node reads no messages.
func (s *viewSubscription) reauthorize() {
	every := s.subscriber.Every
	if every <= 0 {
		every = defaultViewAuthInterval
	}

	view, group := wire.SplitGroup(s.view.name)
	for delay := every; backoff.Sleep(s.ctx, delay); {
		ctx, cancel := context.WithTimeout(s.ctx, every)
		err := s.subscriber.mayFollow(ctx, view, group)
		cancel()

		switch {
		case errors.Is(err, wire.ErrDenied):
			s.subscriber.leave(s)
			_ = s.notify(s.subscriber.ctx, &exchange.Message{Denied: err.Error()}) // Without a session there is nobody to tell.
			return
		case err != nil:
			delay = min(every, viewAuthRetryDelay)
		default:
			delay = every
			select {
			case s.allowed <- struct{}{}:
			default:
			}
		}
	}
}

// endAtRecheck makes the node open the view again after a recheck. It does not wait for reauthorize, which may wait for the
// hook.
func (s *viewSubscription) endAtRecheck(recheck <-chan struct{}) {
	select {
	case <-s.ctx.Done():
	case <-recheck:
		s.subscriber.leave(s)
		_ = s.notify(s.subscriber.ctx, &exchange.Message{Behind: true}) // Without a session there is nobody to tell.
	}
}

func (s *viewSubscription) notify(ctx context.Context, m *exchange.Message) error {
	m.View = s.view.name
	m.Subscription = s.id
	return s.subscriber.Session.Notify(ctx, session.ServiceViewChanges, session.Changes, s.subscriber.encodeRedacted(m))
}

// listen starts sending the changes after a version.
func (s *viewSubscription) listen(version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.listening {
		s.listening = true
		s.compared = true
		s.cells = nil
		go s.send(version)
	}
}

// send builds each message only after the previous one is queued. So a slow node gets fewer and larger changes, and a node that
// is so slow that sharedView.log has dropped its next change is told to compare again.
func (s *viewSubscription) send(version uint64) {
	var lastSent *exchange.Message
	for confirm := false; s.ctx.Err() == nil; {
		m, changed := s.view.since(version)
		if confirm || lastSent == nil || m.Behind || m.State != lastSent.State || m.Failure != lastSent.Failure {
			if s.notify(s.ctx, m) != nil || m.Behind {
				return
			}

			m.Batch = nil
			lastSent = m
			version = m.Version
			confirm = false
			continue
		}

		select {
		case <-s.ctx.Done():
		case <-changed:
		case <-s.allowed:
			confirm = true
		}
	}
}
