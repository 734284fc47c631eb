package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// An authorization hook reads variables at the nearest replica, which may lack the latest write. That matters if the node (a client
// or a device) has just changed a variable that gives it a permission, or if a recheck (Silo.Recheck, which makes the silo
// authorize a variable or a view again) has just revoked a permission. So the silo remembers such variables for a while, and
// hookContext tells package guard to read them at all replicas. That is called a fresh read.

// freshReadTime is the minimum time for which hooks read a variable at all replicas after the session has changed it. By then a
// write has propagated. If it has not, package guard still repeats a refused check with fresh reads.
const freshReadTime = 10 * time.Second

// recentVariables is a set that forgets each variable after freshReadTime or somewhat later. It is a bit set of hashes, so it
// may seem to have more variables than were added.
type recentVariables struct {
	mu                sync.Mutex
	current, previous wire.Written
	since             time.Time // when current was last emptied
}

// rotate moves current to previous once it is older than freshReadTime, and so forgets the variables of previous. The caller
// holds mu.
func (w *recentVariables) rotate() {
	switch age := time.Since(w.since); {
	case age > 2*freshReadTime:
		w.current = 0
		w.previous = 0
		w.since = time.Now()
	case age > freshReadTime:
		w.current, w.previous, w.since = 0, w.current, time.Now()
	}
}

func (w *recentVariables) add(id wire.ID) { w.addAll(wire.WrittenOf(id)) }

func (w *recentVariables) addAll(set wire.Written) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rotate()
	w.current |= set
}

func (w *recentVariables) all() wire.Written {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.current|w.previous != 0 {
		w.rotate()
	}

	return w.current | w.previous
}

// allVariables makes a hook ask all replicas about whatever it reads.
const allVariables = ^wire.Written(0)

// ReadFresh makes all hooks ask all replicas for a while, as after a recheck of everything. It is for a new host whose silo may
// have missed a revocation.
func (h *Host) ReadFresh() { h.rechecked.addAll(allVariables) }

// hookContext returns the context of a hook that is asked about the node and a variable or a view. It completes the wire.Asked
// that ctx may have. After a recheck the hook must see the change that revoked a permission, wherever the change was made.
func (g *Guest) hookContext(ctx context.Context, target wire.ID) context.Context {
	a := wire.AskedOf(ctx)
	if a == nil {
		a = new(wire.Asked)
		ctx = wire.Asking(ctx, a)
	}

	a.Origin = wire.Origin{Principal: g.Principal, Client: true, Session: true, Direct: true}
	a.Claims, a.Written, a.InBlock = g.claims.Load(), g.written.all(), wire.BlockOf(ctx) != nil
	if g.wasRechecked(target) {
		a.Written = allVariables
	}

	return ctx
}

// wasRechecked reports whether a variable or a view may have been rechecked recently.
func (g *Guest) wasRechecked(id wire.ID) bool { return g.rechecked != nil && g.rechecked.all().Has(id) }

// committed records that a transaction of the node has changed a variable.
func (c *client) committed(variable wire.ID, pos uint64) {
	c.variables.Committed(variable, pos)
	c.node.written.add(variable)
}
