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

// Grains cannot reach a node that has no listening port. So each observer of this node has a proxy at the silo, and grains
// call that. The proxy's calls arrive as notifications. The silo keeps the proxies for some seconds after a session has
// ended. The next session takes them over by showing their key (claim). If that fails, the observers end, and
// Config.ObserversLost is called.

// observers are those of this node, by the numbers that it has given them.
type observers struct {
	// claiming is held while the silo is asked about proxies, so that it hears of them in order. It guards key and at.
	claiming sync.Mutex
	key      string
	at       *siloSession // the session that has the proxies

	mu   sync.Mutex
	last uint64
	all  map[uint64]*calling.Observer
}

// Observe implements wire.ObserverHost. It takes a round trip.
func (e *engine) Observe(hear wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	ctx, cancel := calling.Bounded(e.link.life)
	defer cancel()

	n, err := e.enter(ctx)
	if err != nil {
		return ref, nil, fmt.Errorf("observing: %w", err)
	}
	defer n.exit()

	o := &e.observers
	o.claiming.Lock()
	defer o.claiming.Unlock()

	if err := e.claim(ctx, n); err != nil {
		return ref, nil, fmt.Errorf("observing: %w", err)
	}

	number := o.add(calling.NewObserver(e.link.life, hear, OrDiscard(e.link.config.Logger)))
	stop = sync.OnceFunc(func() {
		o.remove(number)
		go e.forget(number)
	})

	reply, err := n.ask(ctx, session.ServiceObservers, session.Calls, &protocol.Request{Op: protocol.Observe, Observer: number, Key: o.key})
	if err == nil {
		err = reply.Error
	}

	if err != nil {
		stop()
		return ref, nil, fmt.Errorf("observing: %w", err)
	}

	return reply.Observer, stop, nil
}

// Tell implements wire.ObserverHost.
func (e *engine) Tell(context.Context, wire.ObserverRef, wire.Told) error {
	return fmt.Errorf("only grains and services call observers: %w", wire.ErrUnsupported)
}

func (o *observers) add(one *calling.Observer) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.all == nil {
		o.all = map[uint64]*calling.Observer{}
	}

	o.last++
	o.all[o.last] = one
	return o.last
}

func (o *observers) remove(number uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if one := o.all[number]; one != nil {
		one.End()
		delete(o.all, number)
	}
}

// clear ends all observers, and says whether there were any.
func (o *observers) clear() bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	for _, one := range o.all {
		one.End()
	}

	some := len(o.all) > 0
	o.all = nil
	return some
}

// forget ends a proxy. If the silo does not hear this, the proxy's next call makes this node say it again.
func (e *engine) forget(number uint64) {
	ctx, cancel := calling.Bounded(e.link.life)
	defer cancel()
	_, _ = e.ask(ctx, session.ServiceObservers, session.Calls, &protocol.Request{Op: protocol.Forget, Observer: number}, true)
}

// resume claims the proxies for a new session, in the background.
func (e *engine) resume(n *siloSession) {
	o := &e.observers
	o.mu.Lock()
	defer o.mu.Unlock()

	if len(o.all) == 0 {
		return
	}

	go func() {
		ctx, cancel := calling.Bounded(n.Context())
		defer cancel()

		o.claiming.Lock()
		defer o.claiming.Unlock()

		if err := e.claim(ctx, n); err != nil {
			n.Close(fmt.Errorf("claiming the observers: %w", err)) // The next session tries again.
		}
	}()
}

// claim makes a session the one that has the proxies. If the silo lacks them, the observers end. The caller holds
// claiming.
func (e *engine) claim(ctx context.Context, n *siloSession) error {
	o := &e.observers
	if o.at == n {
		return nil
	}

	if o.at != nil {
		reply, err := n.ask(ctx, session.ServiceObservers, session.Calls, &protocol.Request{Op: protocol.Resume, Key: o.key})
		if err == nil {
			err = reply.Error
		}

		if err != nil {
			return err
		}

		if reply.Status != protocol.Gone {
			o.at = n
			return nil
		}

		if lost := e.link.config.ObserversLost; o.clear() && lost != nil {
			go lost()
		}
	}

	// The runtime seeds this generator from the system's randomness. Package crypto/rand would enlarge the WebAssembly.
	o.at, o.key = n, strconv.FormatUint(rand.Uint64(), 36)+"."+strconv.FormatUint(rand.Uint64(), 36)
	return nil
}

// handleObserverCall is the handler of the notifications of session.ServiceObservers.
func (e *engine) handleObserverCall(b []byte) error {
	r, err := protocol.DecodeRequest(b)
	if err != nil {
		return err
	}

	t, err := wire.DecodeTold(r.Body)
	if err != nil {
		return fmt.Errorf("a call of an observer: %w", err)
	}

	o := &e.observers
	o.mu.Lock()
	defer o.mu.Unlock()

	if one := o.all[r.Observer]; one != nil {
		one.Tell(t)
	} else {
		go e.forget(r.Observer)
	}

	return nil
}
