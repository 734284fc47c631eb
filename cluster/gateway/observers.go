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
// takes them over by presenting the key that it chose for them (resumeKey). Package remote has the client's side. A node here is a
// client with a session.

const (
	// maxObservers bounds the observers of one node.
	maxObservers = 1024
	// resumeTimeout is how long observers outlive their session. Clients with a listening port may be unresponsive for the same
	// time before they lose their observers.
	resumeTimeout = 10 * time.Second
	// maxResumeKey bounds the key of a node's observers, in bytes.
	maxResumeKey = 64
)

// observerProxies has the proxies of all clients of a silo. The zero value is ready.
type observerProxies struct {
	mu     sync.Mutex
	byKey  map[resumeKey]*proxySet
	byNode map[*Guest]*proxySet
	closed bool
}

// resumeKey is what a later session must present to get the proxies of an earlier one. The client chooses the key.
type resumeKey struct{ principal, key string }

// proxySet is the proxies of one client. observerProxies.mu guards it.
type proxySet struct {
	resumeKey
	stops     map[uint64]func() // stops each proxy, by the number that the client gave its observer
	node      *Guest
	takenOver chan struct{} // closed when another node takes the set over
	expiry    *time.Timer   // runs after the node's session has ended
}

// serveObservers is the handler of ServiceObservers.
func (c *client) serveObservers(_ context.Context, r *protocol.Request) (reply protocol.Reply) {
	proxies := &c.observerProxies
	key := resumeKey{c.node.Principal, r.Key}
	proxies.mu.Lock()
	defer proxies.mu.Unlock()

	if proxies.closed || c.node.Session.Context().Err() != nil { // It may have been detached already.
		return protocol.Reply{Error: session.ErrOffline}
	}

	switch set := proxies.byNode[c.node]; r.Op {
	case protocol.Observe:
		reply.Observer, reply.Error = proxies.observe(c.silo.Observers, c.node, key, r.Observer)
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
			proxies.transfer(earlier, c.node)
		}
	default:
		return unsupported(r)
	}

	return reply
}

// observe creates a proxy. The caller holds mu.
func (p *observerProxies) observe(host wire.ObserverHost, node *Guest, key resumeKey, number uint64) (ref wire.ObserverRef, err error) {
	set := p.byNode[node]
	if set == nil {
		if len(key.key) > maxResumeKey || p.byKey[key] != nil {
			return ref, fmt.Errorf("the key of the observers is too long, or taken: %w", wire.ErrNotExecuted)
		}

		if p.byKey == nil {
			p.byKey = map[resumeKey]*proxySet{}
			p.byNode = map[*Guest]*proxySet{}
		}

		set = &proxySet{resumeKey: key, stops: map[uint64]func(){}, node: node, takenOver: make(chan struct{})}
		p.byKey[key], p.byNode[node] = set, set
	}

	switch {
	case set.stops[number] != nil:
		return ref, fmt.Errorf("there is an observer %d already: %w", number, wire.ErrNotExecuted)
	case len(set.stops) >= maxObservers:
		return ref, fmt.Errorf("the client has %d observers. Stop some: %w", maxObservers, wire.ErrOverloaded)
	}

	if err := node.sessionQuota.acquire(quota.Readers); err != nil {
		return ref, err
	}

	ref, stop, err := host.Observe(func(ctx context.Context, t wire.Told) error {
		p.forward(ctx, set, &protocol.Request{Observer: number, Body: t.Append(nil)})
		return nil
	})

	sessionQuota := node.sessionQuota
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

// forward sends a call to the node that owns the set. If its session has ended, forward waits for the next session, and further
// calls queue behind it.
func (p *observerProxies) forward(ctx context.Context, set *proxySet, r *protocol.Request) {
	for {
		p.mu.Lock()
		node := set.node
		next := set.takenOver
		p.mu.Unlock()

		if node.Session.Notify(ctx, session.ServiceObservers, session.Changes, r.Append(nil)) == nil {
			return
		}

		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}

// transfer moves a set to a node, and closes the earlier session. The caller holds mu.
func (p *observerProxies) transfer(set *proxySet, node *Guest) {
	if set.node == node {
		return
	}

	if set.expiry != nil {
		set.expiry.Stop()
	}

	set.node.Session.Close(nil) // This silo may not have noticed yet that the connection is broken.
	delete(p.byNode, set.node)
	close(set.takenOver)
	set.node = node
	set.takenOver = make(chan struct{})
	set.expiry = nil
	p.byNode[node] = set
}

// leave records that a node's session has ended. Its proxies end after resumeTimeout, unless another session takes them over.
func (p *observerProxies) leave(node *Guest) {
	p.mu.Lock()
	defer p.mu.Unlock()

	set := p.byNode[node]
	if set == nil {
		return
	}

	delete(p.byNode, node)
	set.expiry = time.AfterFunc(resumeTimeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if set.node == node {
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
			delete(p.byNode, set.node)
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
