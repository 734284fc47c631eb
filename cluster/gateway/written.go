package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// writtenTime is for how long at least hooks ask all replicas about a variable that the session has changed. By then a write has
// spread. If it has not, a hook that refuses is still asked again.
const writtenTime = 10 * time.Second

// written is the variables that a guest has changed lately.
type written struct {
	mu          sync.Mutex
	now, before wire.Written
	since       time.Time // of now
}

// age forgets what is old. The caller holds mu.
func (w *written) age() {
	switch age := time.Since(w.since); {
	case age > 2*writtenTime:
		w.now, w.before, w.since = 0, 0, time.Now()
	case age > writtenTime:
		w.now, w.before, w.since = 0, w.now, time.Now()
	}
}

func (w *written) add(id wire.ID) { w.addAll(wire.WrittenOf(id)) }

func (w *written) addAll(some wire.Written) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.age()
	w.now |= some
}

func (w *written) all() wire.Written {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.now|w.before != 0 {
		w.age()
	}
	return w.now | w.before
}

// allVariables makes a hook ask all replicas about whatever it reads.
const allVariables = ^wire.Written(0)

// asking returns the context of a hook that is asked about the guest and a variable or a view. It completes the wire.Asked that
// ctx may have. After a recheck the hook must see the change that has ended a right, wherever that was made.
func (g *Guest) asking(ctx context.Context, about wire.ID) context.Context {
	a := wire.AskedOf(ctx)
	if a == nil {
		a = new(wire.Asked)
		ctx = wire.Asking(ctx, a)
	}
	a.Origin = wire.Origin{Principal: g.Principal, Client: true, Session: true, Direct: true}
	a.Claims, a.Written, a.InBlock = g.claims.Load(), g.written.all(), wire.BlockOf(ctx) != nil
	if g.wasRechecked(about) {
		a.Written = allVariables
	}
	return ctx
}

// wasRechecked says whether a variable or a view may have been rechecked lately.
func (g *Guest) wasRechecked(id wire.ID) bool { return g.rechecked != nil && g.rechecked.all().Has(id) }

// committed notes that a block of the guest has changed a variable.
func (c *client) committed(variable wire.ID, pos uint64) {
	c.variables.Committed(variable, pos)
	c.guest.written.add(variable)
}
