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

// On a client or a device, the application's calls, transactions, reads and writes all go through the engine. This file contains
// what they share: getting a session, one connection to a silo, from the link that maintains it (acquireSession), and repeating a
// request in the next session (request). The operations themselves are in calls.go, transactions.go, variables.go and
// observers.go.

// engine is the wire.Engine of a link.
type engine struct {
	wire.Barrier // fails all requests while the silos belong to another cluster
	link         *Link
	ids          *calling.Series
	retries      calling.Retries
	outbox       calling.Outbox
	sending      chan struct{} // a semaphore of maxSending, for one-way calls
	observers    observers
	executions   sync.Map // *execution by wire.BlockID
}

func newEngine(l *Link) *engine {
	e := &engine{link: l}
	e.ids = calling.NewSeries()
	e.sending = make(chan struct{}, maxSending)
	return e
}

// attach registers the handlers of a session that has not started.
func (e *engine) attach(sess *siloSession) {
	sess.Handle(session.ServiceRun, e.serveRun)
	sess.Handle(session.ServiceLeaving, sess.leave)
	sess.HandleNotify(session.ServiceObservers, e.handleObserverCall)
	e.resume(sess)
}

// close waits for one-way calls, ends the observers (callbacks that grains call), and releases this node's client number, the
// prefix of its ids (ids.go).
func (e *engine) close() {
	ctx, cancel := context.WithTimeout(context.Background(), calling.CloseTime)
	defer cancel()

	e.outbox.Drain(ctx)
	e.observers.clear()
	e.link.mu.Lock()
	sess, _ := e.link.state()
	e.link.mu.Unlock()

	if sess != nil {
		e.endIDs(sess)
	}
}

// acquireSession returns the session for a request, and the caller must call its endRequest. While the link is offline, it waits
// for up to Config.Patience, unless the silos refuse this node with a permanent refusal. Its errors are wire.ErrNotExecuted.
func (e *engine) acquireSession(ctx context.Context) (*siloSession, error) {
	l := e.link
	l.mu.Lock()
	sess, _ := l.state()
	roundAtStart := l.lastRound
	l.mu.Unlock()

	if sess != nil && sess.beginRequest() {
		return sess, nil
	}

	waitCtx, cancel := context.WithTimeout(ctx, l.config.Patience)
	defer cancel()

	l.skipBackoff()
	for {
		// A refusal counts only if a round of connection attempts that began after this call has received it: the user may have
		// logged in since.
		sess, err := l.await(waitCtx, func(cause error) bool { return l.lastFailedRound > roundAtStart && isPermanent(cause) })
		if err != nil {
			if _, cause := l.State(); cause != nil && ctx.Err() == nil {
				err = cause // The caller's context has not ended, so report why the link is offline.
			}
			return nil, err
		}

		if sess.beginRequest() {
			return sess, nil
		}

		// The silo is stopping. Wait for the end of its session, and then for the next.
		select {
		case <-sess.Context().Done():
		case <-waitCtx.Done():
			return nil, fmt.Errorf("the silo is stopping: %w", ErrOffline)
		}
	}
}

// request sends a request outside of any transaction. A repeatable request is sent again if its session ends.
func (e *engine) request(ctx context.Context, service session.Service, class session.Class, r *protocol.Request, repeatable bool) (*protocol.Reply, error) {
	for {
		sess, err := e.acquireSession(ctx)
		if err != nil {
			return nil, err
		}

		if repeatable { // A silo that shuts down need not wait for it.
			sess.endRequest()
		}

		reply, err := sess.request(ctx, service, class, r)
		if !repeatable {
			sess.endRequest()
		}

		// Retry only if the session has ended, and the request is repeatable or has definitely not run.
		if err == nil || ctx.Err() != nil || sess.isUp() || !repeatable && !errors.Is(err, wire.ErrNotExecuted) {
			return reply, err
		}
	}
}

// Follow implements wire.Engine. It returns this node's copy of a dataflow view: see Config.Follow.
func (e *engine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if e.link.config.Follow == nil {
		return nil, fmt.Errorf("view %s: this node follows no views: %w", node, wire.ErrUnsupported)
	}
	if err := e.Barred(); err != nil { // the silos belong to another cluster, so this node's copies of views are no longer updated
		return nil, err
	}

	return e.link.config.Follow(ctx, node)
}

// Hosted implements wire.Engine.
func (e *engine) Hosted(name string) (wire.Kind, bool) {
	k, ok := e.link.config.Kinds[name]
	return k, ok
}
