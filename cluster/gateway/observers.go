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

const (
	// maxObservers bounds the observers of one guest.
	maxObservers = 1024
	// absenceTime is how long observers outlive their session. Other clients may be silent for as long.
	absenceTime = 10 * time.Second
	// maxKey bounds the key of a guest's observers, in bytes.
	maxKey = 64
)

// deputies are observers of this silo that pass their calls on to those of guests. The zero value is ready.
type deputies struct {
	mu     sync.Mutex
	claims map[claim]*group
	of     map[*Guest]*group
	closed bool
}

// claim is what a later session must show to get the deputies of an earlier one.
type claim struct{ principal, key string }

// group is the deputies of one client.
type group struct {
	claim
	stops  map[uint64]func() // by the client's numbers
	guest  *Guest
	next   chan struct{} // closed when another guest has the group
	expiry *time.Timer   // runs while the guest's session is over
}

func (c *client) observer(_ context.Context, r *protocol.Request) (reply protocol.Reply) {
	d, who := &c.deputies, claim{c.guest.Principal, r.Key}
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
		if earlier := d.claims[who]; earlier == nil || g != nil && g != earlier {
			reply.Status = protocol.Gone
		} else {
			d.give(earlier, c.guest)
		}
	default:
		return unsupported(r)
	}
	return reply
}

// observe makes a deputy. The caller holds mu.
func (d *deputies) observe(host wire.ObserverHost, guest *Guest, who claim, number uint64) (ref wire.ObserverRef, err error) {
	g := d.of[guest]
	if g == nil {
		if len(who.key) > maxKey || d.claims[who] != nil {
			return ref, fmt.Errorf("the key of the observers is too long, or taken: %w", wire.ErrNotExecuted)
		}
		if d.claims == nil {
			d.claims, d.of = map[claim]*group{}, map[*Guest]*group{}
		}
		g = &group{claim: who, stops: map[uint64]func(){}, guest: guest, next: make(chan struct{})}
		d.claims[who], d.of[guest] = g, g
	}
	switch {
	case g.stops[number] != nil:
		return ref, fmt.Errorf("there is an observer %d already: %w", number, wire.ErrNotExecuted)
	case len(g.stops) >= maxObservers:
		return ref, fmt.Errorf("the client has %d observers. Stop some: %w", maxObservers, wire.ErrOverloaded)
	}
	if err := guest.share.take(quota.Readers); err != nil {
		return ref, err
	}
	ref, stop, err := host.Observe(func(ctx context.Context, t wire.Told) error {
		d.pass(ctx, g, &protocol.Request{Observer: number, Body: t.Append(nil)})
		return nil
	})
	share := guest.share
	if err != nil {
		share.give(quota.Readers)
		return ref, err
	}
	g.stops[number] = sync.OnceFunc(func() {
		stop()
		share.give(quota.Readers)
	})
	return ref, nil
}

// pass sends a call to the guest that has the group. While there is none, it waits, and further calls queue behind it.
func (d *deputies) pass(ctx context.Context, g *group, r *protocol.Request) {
	for {
		d.mu.Lock()
		guest, next := g.guest, g.next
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

// give hands a group to a guest. The caller holds mu.
func (d *deputies) give(g *group, guest *Guest) {
	if g.guest == guest {
		return
	}
	if g.expiry != nil {
		g.expiry.Stop()
	}
	g.guest.Session.Close(nil) // This silo may not have noticed yet that its link is cut.
	delete(d.of, g.guest)
	close(g.next)
	g.guest, g.next, g.expiry, d.of[guest] = guest, make(chan struct{}), nil, g
}

// leave notes that a guest's session has ended.
func (d *deputies) leave(guest *Guest) {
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

// end ends the deputies of a group. The caller holds mu.
func (d *deputies) end(g *group) {
	if g.expiry != nil {
		g.expiry.Stop()
	}
	for _, stop := range g.stops {
		stop()
	}
	if d.claims[g.claim] == g {
		delete(d.claims, g.claim)
	}
}

// revoke ends the deputies of a principal whose sessions have ended.
func (d *deputies) revoke(principal string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for who, g := range d.claims {
		if who.principal == principal {
			delete(d.of, g.guest)
			d.end(g)
		}
	}
}

func (d *deputies) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	for _, g := range d.claims {
		d.end(g)
	}
}
