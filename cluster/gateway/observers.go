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

// An observer is an object of a client that grains can call. Grains cannot reach a client that has no listening port. So for each
// observer of such a client, the silo registers a proxy: an observer of its own that forwards each call over the session. The
// client passes the proxy's reference to grains. Proxies outlive their session by resumeTimeout, and the client's next session
// takes them over by presenting the key that it chose for them (resumeKey). Package remote has the client's side.

const (
	// maxObservers bounds the observers of one guest.
	maxObservers = 1024
	// resumeTimeout is how long observers outlive their session. Clients with a listening port may be unresponsive for the same
	// time before they lose their observers.
	resumeTimeout = 10 * time.Second
	// maxResumeKey bounds the key of a guest's observers, in bytes.
	maxResumeKey = 64
)

// observerProxies has the proxies of all clients of a silo. The zero value is ready.
type observerProxies struct {
	mu      sync.Mutex
	byKey   map[resumeKey]*proxySet
	byGuest map[*Guest]*proxySet
	closed  bool
}

// resumeKey is what a later session must present to get the proxies of an earlier one. The client chooses the key.
type resumeKey struct{ principal, key string }

// proxySet is the proxies of one client. observerProxies.mu guards it.
type proxySet struct {
	resumeKey
	stops     map[uint64]func() // stops each proxy, by the number that the client gave its observer
	guest     *Guest
	takenOver chan struct{} // closed when another guest takes the set over
	expiry    *time.Timer   // runs after the guest's session has ended
}

// serveObservers is the handler of ServiceObservers.
func (c *client) serveObservers(_ context.Context, r *protocol.Request) (reply protocol.Reply) {
	proxies := &c.observerProxies
	key := resumeKey{c.guest.Principal, r.Key}
	proxies.mu.Lock()
	defer proxies.mu.Unlock()

	if proxies.closed || c.guest.Session.Context().Err() != nil { // It may have been detached already.
		return protocol.Reply{Error: session.ErrOffline}
	}

	switch set := proxies.byGuest[c.guest]; r.Op {
	case protocol.Observe:
		reply.Observer, reply.Error = proxies.observe(c.silo.Observers, c.guest, key, r.Observer)
	case protocol.Forget:
		if set != nil && set.stops[r.Observer] != nil {
			set.stops[r.Observer]()
			delete(set.stops, r.Observer)
		}
	case protocol.Resume:
		// Either the proxies have ended, or this session has already created others. A session has only one set.
		if earlier := proxies.byKey[key]; earlier == nil || set != nil && set != earlier {
			reply.Status = protocol.Gone
		} else {
			proxies.transfer(earlier, c.guest)
		}
	default:
		return unsupported(r)
	}

	return reply
}

// observe creates a proxy. The caller holds mu.
func (p *observerProxies) observe(host wire.ObserverHost, guest *Guest, key resumeKey, number uint64) (ref wire.ObserverRef, err error) {
	set := p.byGuest[guest]
	if set == nil {
		if len(key.key) > maxResumeKey || p.byKey[key] != nil {
			return ref, fmt.Errorf("the key of the observers is too long, or taken: %w", wire.ErrNotExecuted)
		}

		if p.byKey == nil {
			p.byKey = map[resumeKey]*proxySet{}
			p.byGuest = map[*Guest]*proxySet{}
		}

		set = &proxySet{resumeKey: key, stops: map[uint64]func(){}, guest: guest, takenOver: make(chan struct{})}
		p.byKey[key], p.byGuest[guest] = set, set
	}

	switch {
	case set.stops[number] != nil:
		return ref, fmt.Errorf("there is an observer %d already: %w", number, wire.ErrNotExecuted)
	case len(set.stops) >= maxObservers:
		return ref, fmt.Errorf("the client has %d observers. Stop some: %w", maxObservers, wire.ErrOverloaded)
	}

	if err := guest.sessionQuota.acquire(quota.Readers); err != nil {
		return ref, err
	}

	ref, stop, err := host.Observe(func(ctx context.Context, t wire.Told) error {
		p.forward(ctx, set, &protocol.Request{Observer: number, Body: t.Append(nil)})
		return nil
	})

	sessionQuota := guest.sessionQuota
	if err != nil {
		sessionQuota.release(quota.Readers)
		return ref, err
	}

	set.stops[number] = sync.OnceFunc(func() {
		stop()
		sessionQuota.release(quota.Readers)
	})

	return ref, nil
}

// forward sends a call to the guest that owns the set. If its session has ended, forward waits for the next session, and further
// calls queue behind it.
func (p *observerProxies) forward(ctx context.Context, set *proxySet, r *protocol.Request) {
	for {
		p.mu.Lock()
		guest := set.guest
		next := set.takenOver
		p.mu.Unlock()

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

// transfer moves a set to a guest, and closes the earlier session. The caller holds mu.
func (p *observerProxies) transfer(set *proxySet, guest *Guest) {
	if set.guest == guest {
		return
	}

	if set.expiry != nil {
		set.expiry.Stop()
	}

	set.guest.Session.Close(nil) // This silo may not have noticed yet that the connection is broken.
	delete(p.byGuest, set.guest)
	close(set.takenOver)
	set.guest = guest
	set.takenOver = make(chan struct{})
	set.expiry = nil
	p.byGuest[guest] = set
}

// leave records that a guest's session has ended. Its proxies end after resumeTimeout, unless another session takes them over.
func (p *observerProxies) leave(guest *Guest) {
	p.mu.Lock()
	defer p.mu.Unlock()

	set := p.byGuest[guest]
	if set == nil {
		return
	}

	delete(p.byGuest, guest)
	set.expiry = time.AfterFunc(resumeTimeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if set.guest == guest {
			p.end(set)
		}
	})
}

// end ends the proxies of a set. The caller holds mu.
func (p *observerProxies) end(set *proxySet) {
	if set.expiry != nil {
		set.expiry.Stop()
	}

	for _, stop := range set.stops {
		stop()
	}

	if p.byKey[set.resumeKey] == set {
		delete(p.byKey, set.resumeKey)
	}
}

// revoke ends the proxies of the principals for which isRevoked returns true.
func (p *observerProxies) revoke(isRevoked func(principal string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for key, set := range p.byKey {
		if isRevoked(key.principal) {
			delete(p.byGuest, set.guest)
			p.end(set)
		}
	}
}

func (p *observerProxies) close() {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.closed = true
	for _, g := range p.byKey {
		p.end(g)
	}
}
