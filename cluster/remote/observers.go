package remote

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An observer is a callback that grains can call. Grains cannot reach a node that has no listening port. So each observer of this
// node has a proxy at the silo, and grains call the proxy. The proxy's calls arrive as notifications. The silo keeps the proxies
// for some seconds after a session has ended. The next session takes them over by presenting the random key under which they were
// registered (see reattachProxies). If that fails, the observers end, and Config.ObserversLost is called.

// observers holds this node's observers, by the numbers that the node has assigned to them.
type observers struct {
	// proxyMu is held during requests about proxies, so that the silo receives them in order. It guards key and session.
	proxyMu sync.Mutex
	key     string
	session *siloSession // the session that has the proxies

	mu         sync.Mutex
	lastNumber uint64
	byNumber   map[uint64]*calling.Observer
}

// Observe implements wire.ObserverHost. It takes a round trip.
func (e *engine) Observe(handler wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	ctx, cancel := calling.Bounded(e.link.lifetime)
	defer cancel()

	sess, err := e.acquireSession(ctx)
	if err != nil {
		return ref, nil, fmt.Errorf("observing: %w", err)
	}
	defer sess.endRequest()

	o := &e.observers
	o.proxyMu.Lock()
	defer o.proxyMu.Unlock()

	if err := e.reattachProxies(ctx, sess); err != nil {
		return ref, nil, fmt.Errorf("observing: %w", err)
	}

	number := o.add(calling.NewObserver(e.link.lifetime, handler, OrDiscard(e.link.config.Logger)))
	stop = sync.OnceFunc(func() {
		o.remove(number)
		go e.deleteProxy(number)
	})

	reply, err := sess.request(ctx, session.ServiceObservers, session.Calls, &protocol.Request{Op: protocol.Observe, Observer: number, Key: o.key})
	if err == nil {
		err = reply.Error
	}

	if err != nil {
		stop()
		return ref, nil, fmt.Errorf("observing: %w", err)
	}

	return reply.Observer, stop, nil
}

// Tell implements wire.ObserverHost. It would call an observer, which clients and devices cannot do.
func (e *engine) Tell(context.Context, wire.ObserverRef, wire.Told) error {
	return fmt.Errorf("only grains and services call observers: %w", wire.ErrUnsupported)
}

func (o *observers) add(observer *calling.Observer) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.byNumber == nil {
		o.byNumber = map[uint64]*calling.Observer{}
	}

	o.lastNumber++
	o.byNumber[o.lastNumber] = observer
	return o.lastNumber
}

func (o *observers) remove(number uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if observer := o.byNumber[number]; observer != nil {
		observer.End()
		delete(o.byNumber, number)
	}
}

// clear ends all observers, and reports whether there were any.
func (o *observers) clear() bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	for _, observer := range o.byNumber {
		observer.End()
	}

	hadAny := len(o.byNumber) > 0
	o.byNumber = nil
	return hadAny
}

// deleteProxy ends a proxy. If the silo does not receive the request, the proxy's next call makes this node repeat it.
func (e *engine) deleteProxy(number uint64) {
	ctx, cancel := calling.Bounded(e.link.lifetime)
	defer cancel()
	_, _ = e.request(ctx, session.ServiceObservers, session.Calls, &protocol.Request{Op: protocol.Forget, Observer: number}, true)
}

// resume reattaches the proxies to a new session, in the background.
func (e *engine) resume(sess *siloSession) {
	o := &e.observers
	o.mu.Lock()
	defer o.mu.Unlock()

	if len(o.byNumber) == 0 {
		return
	}

	go func() {
		ctx, cancel := calling.Bounded(sess.Context())
		defer cancel()

		o.proxyMu.Lock()
		defer o.proxyMu.Unlock()

		if err := e.reattachProxies(ctx, sess); err != nil {
			sess.Close(fmt.Errorf("reattaching the observers: %w", err)) // The next session tries again.
		}
	}()
}

// reattachProxies transfers the proxies to a session. If the silo no longer has them, the observers end. The caller holds proxyMu.
func (e *engine) reattachProxies(ctx context.Context, sess *siloSession) error {
	o := &e.observers
	if o.session == sess {
		return nil
	}

	if o.session != nil {
		reply, err := sess.request(ctx, session.ServiceObservers, session.Calls, &protocol.Request{Op: protocol.Resume, Key: o.key})
		if err == nil {
			err = reply.Error
		}

		if err != nil {
			return err
		}

		if reply.Status != protocol.Gone {
			o.session = sess
			return nil
		}

		if onLost := e.link.config.ObserversLost; o.clear() && onLost != nil {
			go onLost()
		}
	}

	// The runtime seeds this generator from the system's randomness. Package crypto/rand would enlarge the WebAssembly.
	o.session, o.key = sess, strconv.FormatUint(rand.Uint64(), 36)+"."+strconv.FormatUint(rand.Uint64(), 36)
	return nil
}

// handleObserverCall is the handler of the notifications of session.ServiceObservers.
func (e *engine) handleObserverCall(b []byte) error {
	r, err := protocol.DecodeRequest(b)
	if err != nil {
		return err
	}

	t, err := wire.DecodeTold(r.Body) // a wire.Told is one call of an observer
	if err != nil {
		return fmt.Errorf("a call of an observer: %w", err)
	}

	o := &e.observers
	o.mu.Lock()
	defer o.mu.Unlock()

	if observer := o.byNumber[r.Observer]; observer != nil {
		observer.Tell(t) // queues the call
	} else {
		go e.deleteProxy(r.Observer)
	}

	return nil
}
