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
var errSlowTurn = errors.New("a slow method has the turn")

// deputy is guarded by the lock of the activation that it stands in for.
type secondary struct {
	*activation
	calls int // under way
}

// mayDepute says whether a deputy may serve a call. A block cannot use both activations, and a plan knows only one.
func (a *activation) mayUseSecondary(r *request, b reentry) bool {
	if !wire.IsAboutReminders(r.method) || r.diverted || r.admitted != nil || a.isWorker() || b != (reentry{}) {
		return false
	}
	if r.in == nil {
		return true
	}
	attempt := r.in.Holder.Attempt
	if r.in.Mode&link.ModePlanned != 0 || a.host.attempts.reported(attempt, a) {
		return false
	}
	a.lock()
	defer a.unlock()
	return !slices.Contains(a.barred, attempt.ID)
}

// isAtDeputy says whether the block of a call has used the deputy.
func (a *activation) hasUsedSecondary(r *request) bool {
	if r.in == nil {
		return false
	}
	a.lock()
	d := a.secondary
	a.unlock()
	return d != nil && a.host.attempts.reported(r.in.Holder.Attempt, d.activation)
}

// bar ends an attempt that has used the deputy and now needs the grain. The block's next attempts wait for the grain.
func (a *activation) barFromSecondary(t *turn, r *request) error {
	a.lock()
	a.barred = append(a.barred[max(len(a.barred)+1-mostBarred, 0):], t.in.Holder.Attempt.ID)
	a.unlock()
	return a.tooLate(t, r)
}

// occupied says whether a slow method has the turn, and no block is at the grain's own copy of the reminders.
func (a *activation) hasSlowTurn() bool {
	a.lock()
	defer a.unlock()
	return a.hasSlowTurnLocked()
}

// isOccupied is occupied while a.mu is held.
func (a *activation) hasSlowTurnLocked() bool {
	by, locked := a.turnstile.Held()
	inUse := func(c *cell) bool {
		return c.key.State == wire.ReminderState && (locked && c.owner == by.Attempt || c.versions.Tentative())
	}
	now := a.host.Now()
	slow := func(t *turn) bool { return t.state&givenUp == 0 && t.began != 0 && t.began.since(now) >= slowTurn }
	return a.phase == serving && !slices.ContainsFunc(a.cells, inUse) && slices.ContainsFunc(a.turns, slow)
}

// untilOccupied returns a context that ends with errOccupied when a slow method has the turn.
func (a *activation) untilSlowTurn(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for !a.hasSlowTurn() {
			if !backoff.Sleep(ctx, slowTurn/4) {
				return
			}
		}
		cancel(errSlowTurn)
	}()
	return ctx, cancel
}

// depute has the deputy run a call, if that is still right. Its results are those of run. The activation does not end meanwhile.
func (a *activation) runAtSecondary(ctx context.Context, r request) (verdict, error) {
	again := a.hasUsedSecondary(&r)
	a.lock()
	switch {
	case a.phase != serving:
		a.unlock()
		return notRun, errEnded
	case !again && !a.hasSlowTurnLocked():
		a.unlock()
		return a.run(ctx, &r)
	case a.secondary == nil:
		a.secondary = &secondary{activation: newActivation(a.host, a.shard, a.id(), a.kind, a.grant())}
		a.secondary.impl = a.secondary.core.NewGrain()
	}
	d := a.secondary
	d.calls++
	a.yielded++
	a.unlock()
	defer func() {
		a.lock()
		defer a.unlock()
		d.calls--
		a.yielded--
		a.checkDrained()
	}()
	r.diverted = true
	return d.run(ctx, &r)
}

// relieve takes the reminders back from the deputy, for a block that has just got to them. It waits for the deputy's blocks,
// but not for long. a.mu is held before and after, not in between.
func (a *activation) recallSecondary(c *cell) {
	for began := time.Now(); a.secondary != nil && time.Since(began) < slowTurn; {
		if a.secondary.isIdle() {
			a.secondary = nil
			break
		}
		a.unlock()
		time.Sleep(time.Millisecond)
		a.lock()
	}
	c.versions.Unknown()
}

// isIdle says whether all that the deputy has done is decided.
func (d *secondary) isIdle() bool {
	d.lock()
	defer d.unlock()
	return d.calls == 0 && d.turnstile.Idle() && !slices.ContainsFunc(d.cells, func(c *cell) bool { return c.versions.Tentative() })
}

// reported says whether an activation has told the attempt's block what it did for it.
func (p *attemptTable) reported(a commit.Attempt, at *activation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.attempts[a]
	return t != nil && slices.ContainsFunc(t.visits, func(v *visit) bool { return v.at == at && v.reported })
}
