package remote

import (
	"context"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// siloSession is one session that a silo has admitted. Link.connect creates it. It counts the requests that a silo has to wait
// for when it shuts down.
type siloSession struct {
	*session.Session
	session.Welcome
	detach func() // what Config.Attach has returned; may be nil

	mu       sync.Mutex
	leaving  bool           // the silo is shutting down
	inFlight sync.WaitGroup // calls, writes and transactions, whose outcome would be unknown if the session ended
}

func (n *siloSession) isUp() bool { return n != nil && n.Context().Err() == nil }

// Identity implements calling.Registrar.
func (n *siloSession) Identity() calling.Identity {
	return calling.Identity{Cluster: n.Cluster, Principal: n.Principal}
}

// beginRequest counts one more request in flight, and returns true, unless the silo is shutting down.
func (n *siloSession) beginRequest() bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	if !n.leaving {
		n.inFlight.Add(1)
	}

	return !n.leaving
}

func (n *siloSession) endRequest() { n.inFlight.Done() }

// leave is the handler of session.ServiceLeaving. It answers when the silo can end the session without leaving anything
// in doubt.
func (n *siloSession) leave(context.Context, []byte) ([]byte, error) {
	n.mu.Lock()
	n.leaving = true
	n.mu.Unlock()
	n.inFlight.Wait()
	return nil, nil
}

// checkSize returns an error if the silo would refuse arguments or an operation of that size.
func (n *siloSession) checkSize(size int) error {
	if n.MaxMessage > 0 && size > n.MaxMessage+protocol.Slack { // Slack is the margin that the silo allows
		return fmt.Errorf("%d bytes, of %d at most: %w: %w", size, n.MaxMessage, wire.ErrTooLarge, wire.ErrNotExecuted)
	}
	return nil
}

// request sends one request. The error comes from the session; the silo's own error is in the reply.
func (n *siloSession) request(ctx context.Context, service session.Service, class session.Class, r *protocol.Request) (*protocol.Reply, error) {
	if err := n.checkSize(len(r.Body)); err != nil {
		return nil, err
	}

	// Insist sends the request, and retries it while a quota refuses it.
	b, err := n.Insist(ctx, service, class, r.Append(make([]byte, 0, 128+len(r.Body))))
	if err != nil {
		return nil, err
	}

	return protocol.DecodeReply(b)
}
