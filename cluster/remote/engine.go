package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The engine is what the application's calls, blocks, reads and writes reach on a client or a device. This file has what
// they all share: getting a session from the link (enter), and repeating a request in the next session (ask). The operations
// themselves are in calls.go, blocks.go, variables.go and observers.go.

// engine is the wire.Engine of a link.
type engine struct {
	wire.Barrier // closed while the silos are of another cluster
	link         *Link
	ids          *calling.Series
	retries      calling.Retries
	outbox       calling.Outbox
	sending      chan struct{} // a semaphore of maxSending, for one-way calls
	observers    observers
	blocks       sync.Map // *execution by wire.BlockID
}

func newEngine(l *Link) *engine {
	e := &engine{link: l}
	e.ids = calling.NewSeries()
	e.sending = make(chan struct{}, maxSending)
	return e
}

// attach registers the handlers of a session that has not started.
func (e *engine) attach(n *siloSession) {
	n.Handle(session.ServiceRun, e.serveRun)
	n.Handle(session.ServiceLeaving, n.leave)
	n.HandleNotify(session.ServiceObservers, e.handleObserverCall)
	e.resume(n)
}

// close waits for one-way calls, ends the observers, and releases the number of this node's ids.
func (e *engine) close() {
	ctx, cancel := context.WithTimeout(context.Background(), calling.CloseTime)
	defer cancel()

	e.outbox.Drain(ctx)
	e.observers.clear()
	e.link.mu.Lock()
	n, _ := e.link.state()
	e.link.mu.Unlock()

	if n != nil {
		e.endIDs(n)
	}
}

// enter returns the session for a request, and the caller must call its exit. While the link is offline, enter waits for up
// to Config.Patience, unless the silos refuse this node for good. Its errors are wire.ErrNotExecuted.
func (e *engine) enter(ctx context.Context) (*siloSession, error) {
	l := e.link
	l.mu.Lock()
	n, _ := l.state()
	begun := l.begun
	l.mu.Unlock()

	if n != nil && n.enter() {
		return n, nil
	}

	patient, cancel := context.WithTimeout(ctx, l.config.Patience)
	defer cancel()

	l.skipPause()
	for {
		// A refusal counts only if a round that began after this call has met it: the user may have logged in since.
		n, err := l.await(patient, func(why error) bool { return l.failed > begun && isLasting(why) })
		if err != nil {
			if _, why := l.State(); why != nil && ctx.Err() == nil {
				err = why // It is not the caller's context that has ended.
			}
			return nil, err
		}

		if n.enter() {
			return n, nil
		}

		// The silo is stopping. Wait for the end of its session, and then for the next.
		select {
		case <-n.Context().Done():
		case <-patient.Done():
			return nil, fmt.Errorf("the silo is stopping: %w", ErrOffline)
		}
	}
}

// ask makes a request that belongs to no block. One that is harmless is made again if its session ends.
func (e *engine) ask(ctx context.Context, service session.Service, class session.Class, r *protocol.Request, harmless bool) (*protocol.Reply, error) {
	for {
		n, err := e.enter(ctx)
		if err != nil {
			return nil, err
		}

		if harmless { // A silo that stops need not wait for it.
			n.exit()
		}

		reply, err := n.ask(ctx, service, class, r)
		if !harmless {
			n.exit()
		}

		// Go round again only if the session has ended, and the request is harmless or surely has not run.
		if err == nil || ctx.Err() != nil || n.isUp() || !harmless && !errors.Is(err, wire.ErrNotExecuted) {
			return reply, err
		}
	}
}

// Follow implements wire.Engine.
func (e *engine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if e.link.config.Follow == nil {
		return nil, fmt.Errorf("view %s: this node follows no views: %w", node, wire.ErrUnsupported)
	}
	if err := e.Barred(); err != nil { // its copies do not change any more
		return nil, err
	}

	return e.link.config.Follow(ctx, node)
}

// Hosted implements wire.Engine.
func (e *engine) Hosted(name string) (wire.Kind, bool) {
	k, ok := e.link.config.Kinds[name]
	return k, ok
}
