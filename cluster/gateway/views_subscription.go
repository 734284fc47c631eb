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

// viewGuest.subscribe (views.go) makes a subscription when a guest opens a view. It has up to three goroutines. send passes
// on the changes of the shared copy, once the guest listens. guard asks the hook again at intervals. endAt ends the
// subscription at a recheck.
//
// A message with Behind makes the guest open the view again, and one with Denied makes it delete its copy. A message without a
// change confirms the copy: a device may show a copy only for a limited time after that. So send makes one each time that the
// hook has agreed again.

const (
	// viewAskAgain is the longest time until the hook is asked again after it could not decide.
	viewAskAgain = 10 * time.Second
	// viewAskEvery stands for a Guest.Every that is not set.
	viewAskEvery = 5 * time.Minute
)

// viewSubscription is one guest's following of one view. Its goroutines end with life.
type viewSubscription struct {
	guest   *viewGuest
	view    *sharedView
	id      uint64
	life    context.Context
	end     context.CancelFunc
	allowed chan struct{} // one: the hook has said yes again, and the guest has not been told

	mu        sync.Mutex
	cells     exchange.Table // what the guest has sent of its table
	compared  bool           // the comparison is over; a subscription has one
	listening bool
}

// compare takes more cells of the guest's table (see package exchange), and tries to find the difference. Each request must
// at least double the table, so all tries together cost twice the last.
func (s *viewSubscription) compare(more []exchange.Cell) (*exchange.Message, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	n := len(s.cells) + len(more)
	if s.compared || n < min(max(2*len(s.cells), exchange.FirstCells), exchange.MaxCells) || n > exchange.MaxCells {
		s.cells = nil
		s.compared = true
		return nil, fmt.Errorf("%d cells that the silo has not asked for. Open the view again: %w", len(more), wire.ErrDecode)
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

// guard asks again and again whether the guest may read the view. It does so also while the guest takes no messages.
func (s *viewSubscription) guard() {
	every := s.guest.Every
	if every <= 0 {
		every = viewAskEvery
	}

	view, group := wire.SplitGroup(s.view.name)
	for pause := every; backoff.Sleep(s.life, pause); {
		ctx, cancel := context.WithTimeout(s.life, every)
		err := s.guest.mayFollow(ctx, view, group)
		cancel()

		switch {
		case errors.Is(err, wire.ErrDenied):
			s.guest.leave(s)
			_ = s.notify(s.guest.life, &exchange.Message{Denied: err.Error()}) // Without a session there is nobody to tell.
			return
		case err != nil:
			pause = min(every, viewAskAgain)
		default:
			pause = every
			select {
			case s.allowed <- struct{}{}:
			default:
			}
		}
	}
}

// endAt has the guest open the view again after a recheck. It does not wait for guard, which may wait for the hook.
func (s *viewSubscription) endAt(recheck <-chan struct{}) {
	select {
	case <-s.life.Done():
	case <-recheck:
		s.guest.leave(s)
		_ = s.notify(s.guest.life, &exchange.Message{Behind: true}) // Without a session there is nobody to tell.
	}
}

func (s *viewSubscription) notify(ctx context.Context, m *exchange.Message) error {
	m.View = s.view.name
	m.Subscription = s.id
	return s.guest.Session.Notify(ctx, session.ServiceViewChanges, session.Changes, s.guest.shown(m))
}

// listen begins to send what follows a version.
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

// send makes each message only when the one before is queued. So a slow guest gets fewer and larger changes, and one that is too
// slow for the log is told to compare again.
func (s *viewSubscription) send(version uint64) {
	var told *exchange.Message
	for confirm := false; s.life.Err() == nil; {
		m, news := s.view.since(version)
		if confirm || told == nil || m.Behind || m.State != told.State || m.Failure != told.Failure {
			if s.notify(s.life, m) != nil || m.Behind {
				return
			}

			m.Batch = nil
			told = m
			version = m.Version
			confirm = false
			continue
		}

		select {
		case <-s.life.Done():
		case <-news:
		case <-s.allowed:
			confirm = true
		}
	}
}
