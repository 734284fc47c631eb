package gateway

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Grains cannot reach a client that has no listening port. So for each observer of such a client, the silo registers a
// proxy: an observer of its own that forwards each call over the session. The client passes the proxy's reference to grains.
// Proxies outlive their session by absenceTime, and the client's next session takes them over by showing their key. Package
// remote has the client's side.

const (
	// maxObservers bounds the observers of one guest.
	maxObservers = 1024
	// absenceTime is how long observers outlive their session. Other clients may be silent for as long.
	absenceTime = 10 * time.Second
	// maxKey bounds the key of a guest's observers, in bytes.
	maxKey = 64
)

// observerProxies has the proxies of all clients of a silo. The zero value is ready.
type observerProxies struct {
	mu     sync.Mutex
	byKey  map[resumeKey]*proxySet
	of     map[*Guest]*proxySet
	closed bool
}

// resumeKey is what a later session must show to get the proxies of an earlier one. The client chooses the key.
type resumeKey struct{ principal, key string }

// proxySet is the proxies of one client. observerProxies.mu guards it.
type proxySet struct {
	resumeKey
	stops  map[uint64]func() // ends each proxy, by the client's number of its observer
	guest  *Guest
	next   chan struct{} // closed when another guest takes the set over
	expiry *time.Timer   // runs while the guest's session is over
}

// observer is the handler of ServiceObservers.
func (c *client) observer(_ context.Context, r *protocol.Request) (reply protocol.Reply) {
	d := &c.observerProxies
	who := resumeKey{c.guest.Principal, r.Key}
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.closed || c.guest.Session.Context().Err() != nil { // It may have been detached already.
		return protocol.Reply{Error: session.ErrOffline}
	}

	switch g := d.of[c.guest]; r.Op {
	case protocol.Observe:
		reply.Observer, reply.Error = d.observe(c.silo.Observers, c.guest, who, r.Observer)
	case protocol.Forget:
		if g != nil && g.stops[r.Observer] != nil {
			g.stops[r.Observer]()
			delete(g.stops, r.Observer)
		}
	case protocol.Resume:
		// The proxies have ended, or this session has made others. A session has one set.
		if earlier := d.byKey[who]; earlier == nil || g != nil && g != earlier {
			reply.Status = protocol.Gone
		} else {
			d.give(earlier, c.guest)
		}
	default:
		return unsupported(r)
	}

	return reply
}

// observe makes a proxy. The caller holds mu.
func (d *observerProxies) observe(host wire.ObserverHost, guest *Guest, who resumeKey, number uint64) (ref wire.ObserverRef, err error) {
	g := d.of[guest]
	if g == nil {
		if len(who.key) > maxKey || d.byKey[who] != nil {
			return ref, fmt.Errorf("the key of the observers is too long, or taken: %w", wire.ErrNotExecuted)
		}

		if d.byKey == nil {
			d.byKey = map[resumeKey]*proxySet{}
			d.of = map[*Guest]*proxySet{}
		}

		g = &proxySet{resumeKey: who, stops: map[uint64]func(){}, guest: guest, next: make(chan struct{})}
		d.byKey[who], d.of[guest] = g, g
	}

	switch {
	case g.stops[number] != nil:
		return ref, fmt.Errorf("there is an observer %d already: %w", number, wire.ErrNotExecuted)
	case len(g.stops) >= maxObservers:
		return ref, fmt.Errorf("the client has %d observers. Stop some: %w", maxObservers, wire.ErrOverloaded)
	}

	if err := guest.sessionQuota.take(quota.Readers); err != nil {
		return ref, err
	}

	ref, stop, err := host.Observe(func(ctx context.Context, t wire.Told) error {
		d.forward(ctx, g, &protocol.Request{Observer: number, Body: t.Append(nil)})
		return nil
	})

	sessionQuota := guest.sessionQuota
	if err != nil {
		sessionQuota.give(quota.Readers)
		return ref, err
	}

	g.stops[number] = sync.OnceFunc(func() {
		stop()
		sessionQuota.give(quota.Readers)
	})

	return ref, nil
}

// forward sends a call to the guest that has the set. If its session has ended, forward waits for the next, and further
// calls queue behind it.
func (d *observerProxies) forward(ctx context.Context, g *proxySet, r *protocol.Request) {
	for {
		d.mu.Lock()
		guest := g.guest
		next := g.next
		d.mu.Unlock()

		if guest.Session.Notify(ctx, session.ServiceObservers, session.Changes, r.Append(nil)) == nil {
			return
		}

		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}

// give moves a set to a guest, and closes the earlier session. The caller holds mu.
func (d *observerProxies) give(g *proxySet, guest *Guest) {
	if g.guest == guest {
		return
	}

	if g.expiry != nil {
		g.expiry.Stop()
	}

	g.guest.Session.Close(nil) // This silo may not have noticed yet that its link is cut.
	delete(d.of, g.guest)
	close(g.next)
	g.guest = guest
	g.next = make(chan struct{})
	g.expiry = nil
	d.of[guest] = g
}

// leave notes that a guest's session has ended. Its proxies end after absenceTime, unless another session takes them.
func (d *observerProxies) leave(guest *Guest) {
	d.mu.Lock()
	defer d.mu.Unlock()

	g := d.of[guest]
	if g == nil {
		return
	}

	delete(d.of, guest)
	g.expiry = time.AfterFunc(absenceTime, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if g.guest == guest {
			d.end(g)
		}
	})
}

// end ends the proxies of a set. The caller holds mu.
func (d *observerProxies) end(g *proxySet) {
	if g.expiry != nil {
		g.expiry.Stop()
	}

	for _, stop := range g.stops {
		stop()
	}

	if d.byKey[g.resumeKey] == g {
		delete(d.byKey, g.resumeKey)
	}
}

// revoke ends the proxies of the principals whose sessions have ended.
func (d *observerProxies) revoke(is func(principal string) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for who, g := range d.byKey {
		if is(who.principal) {
			delete(d.of, g.guest)
			d.end(g)
		}
	}
}

func (d *observerProxies) close() {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.closed = true
	for _, g := range d.byKey {
		d.end(g)
	}
}
