package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A hook reads variables at the nearest replica, which may lack the latest write. That matters if the guest has just changed
// what gives it a right, or if a recheck has just taken one away. So the silo remembers such variables for a while, and
// asking tells package guard to read them at all replicas.

// writtenTime is for how long at least hooks ask all replicas about a variable that the session has changed. By then a write has
// spread. If it has not, a hook that refuses is still asked again.
const writtenTime = 10 * time.Second

// recentVariables is a set that forgets each variable after writtenTime or somewhat later. It is a bit set of hashes, so it
// may seem to have more variables than were added.
type recentVariables struct {
	mu          sync.Mutex
	now, before wire.Written
	since       time.Time // when the generation now began
}

// age forgets what is old. The caller holds mu.
func (w *recentVariables) age() {
	switch age := time.Since(w.since); {
	case age > 2*writtenTime:
		w.now = 0
		w.before = 0
		w.since = time.Now()
	case age > writtenTime:
		w.now, w.before, w.since = 0, w.now, time.Now()
	}
}

func (w *recentVariables) add(id wire.ID) { w.addAll(wire.WrittenOf(id)) }

func (w *recentVariables) addAll(some wire.Written) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.age()
	w.now |= some
}

func (w *recentVariables) all() wire.Written {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.now|w.before != 0 {
		w.age()
	}

	return w.now | w.before
}

// allVariables makes a hook ask all replicas about whatever it reads.
const allVariables = ^wire.Written(0)

// ReadFresh has all hooks ask all replicas for a while, as after a recheck of everything. It is for a new host whose silo may
// have missed a revocation.
func (h *Host) ReadFresh() { h.rechecked.addAll(allVariables) }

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
