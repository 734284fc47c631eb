package host

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A method may keep its grain's turn for hours. Others must still be able to store durable calls there, and to list and
// clear reminders. So a deputy serves those requests meanwhile: a second activation that has nothing but the reminders, and
// is in no shard. The ledger keeps the two apart, because it refuses a block that has read an old version. The rest of this
// file only saves such conflicts, which would cost the slow method its turn.

const (
	// slowTurn is how long a turn runs before a deputy steps in, and how long a block waits for a deputy to finish.
	slowTurn = time.Second
	// mostBarred bounds work.barred.
	mostBarred = 64
)

// errOccupied: the call was not run, and is for the deputy.
var errOccupied = errors.New("a slow method has the turn")

// deputy is guarded by the lock of the activation that it stands in for.
type deputy struct {
	*activation
	calls int // under way
}

// mayDepute says whether a deputy may serve a call. A block cannot use both activations, and a plan knows only one.
func (a *activation) mayDepute(r *running, b back) bool {
	if !wire.IsAboutReminders(r.method) || r.deputed || r.admitted != nil || a.anywhere() || b != (back{}) {
		return false
	}
	if r.in == nil {
		return true
	}
	attempt := r.in.Holder.Attempt
	if r.in.Mode&link.ModePlanned != 0 || a.host.presence.reported(attempt, a) {
		return false
	}
	a.wake()
	defer a.rest()
	return !slices.Contains(a.barred, attempt.ID)
}

// isAtDeputy says whether the block of a call has used the deputy.
func (a *activation) isAtDeputy(r *running) bool {
	if r.in == nil {
		return false
	}
	a.wake()
	d := a.deputy
	a.rest()
	return d != nil && a.host.presence.reported(r.in.Holder.Attempt, d.activation)
}

// bar ends an attempt that has used the deputy and now needs the grain. The block's next attempts wait for the grain.
func (a *activation) bar(t *turn, r *running) error {
	a.wake()
	a.barred = append(a.barred[max(len(a.barred)+1-mostBarred, 0):], t.in.Holder.Attempt.ID)
	a.rest()
	return a.tooLate(t, r)
}

// occupied says whether a slow method has the turn, and no block is at the grain's own copy of the reminders.
func (a *activation) occupied() bool {
	a.wake()
	defer a.rest()
	return a.isOccupied()
}

// isOccupied is occupied while a.mu is held.
func (a *activation) isOccupied() bool {
	by, locked := a.turnstile.Held()
	inUse := func(c *cell) bool {
		return c.key.State == wire.ReminderState && (locked && c.owner == by.Attempt || c.versions.Tentative())
	}
	now := a.host.Now()
	slow := func(t *turn) bool { return t.state&away == 0 && t.began != 0 && t.began.since(now) >= slowTurn }
	return a.phase == serving && !slices.ContainsFunc(a.cells, inUse) && slices.ContainsFunc(a.turns, slow)
}

// untilOccupied returns a context that ends with errOccupied when a slow method has the turn.
func (a *activation) untilOccupied(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for !a.occupied() {
			if !backoff.Sleep(ctx, slowTurn/4) {
				return
			}
		}
		cancel(errOccupied)
	}()
	return ctx, cancel
}

// depute has the deputy run a call, if that is still right. Its results are those of run. The activation does not end meanwhile.
func (a *activation) depute(ctx context.Context, r running) (verdict, error) {
	again := a.isAtDeputy(&r)
	a.wake()
	switch {
	case a.phase != serving:
		a.rest()
		return notRun, errEnded
	case !again && !a.isOccupied():
		a.rest()
		return a.run(ctx, &r)
	case a.deputy == nil:
		a.deputy = &deputy{activation: newActivation(a.host, a.at, a.id(), a.kind, a.grant())}
		a.deputy.impl = a.deputy.core.NewGrain()
	}
	d := a.deputy
	d.calls++
	a.yielded++
	a.rest()
	defer func() {
		a.wake()
		defer a.rest()
		d.calls--
		a.yielded--
		a.settle()
	}()
	r.deputed = true
	return d.run(ctx, &r)
}

// relieve takes the reminders back from the deputy, for a block that has just got to them. It waits for the deputy's blocks,
// but not for long. a.mu is held before and after, not in between.
func (a *activation) relieve(c *cell) {
	for began := time.Now(); a.deputy != nil && time.Since(began) < slowTurn; {
		if a.deputy.isIdle() {
			a.deputy = nil
			break
		}
		a.rest()
		time.Sleep(time.Millisecond)
		a.wake()
	}
	c.versions.Unknown()
}

// isIdle says whether all that the deputy has done is decided.
func (d *deputy) isIdle() bool {
	d.wake()
	defer d.rest()
	return d.calls == 0 && d.turnstile.Idle() && !slices.ContainsFunc(d.cells, func(c *cell) bool { return c.versions.Tentative() })
}

// reported says whether an activation has told the attempt's block what it did for it.
func (p *presence) reported(a commit.Attempt, at *activation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.attempts[a]
	return t != nil && slices.ContainsFunc(t.visits, func(v *visit) bool { return v.at == at && v.reported })
}
