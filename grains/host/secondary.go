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

// A method may keep its grain's turn for hours, and so may a backlog: durable calls and events that follow each other.
// Others must still be able to store durable calls there, and to list and clear reminders. So a secondary activation serves
// those requests meanwhile, and also those that the grain's own turn waits for. It has nothing but the reminders, and is
// not in the table. The ledger keeps the two activations
// apart, because it refuses a block that has read an old version. The rest of this file only avoids such conflicts, which
// would cost the slow method its turn. A request that the secondary activation cannot serve overtakes the backlog instead.

const (
	// slowTurn is how long a turn runs before a secondary activation steps in, and how long a block waits for that one to finish.
	slowTurn = time.Second
	// backlogWait is how long a request waits behind a backlog before a secondary activation steps in. A backlog of quick
	// methods is served faster without one, because its tries need not ask the ledger whether they are still wanted.
	backlogWait = 20 * time.Millisecond
	// roomWait is how long the durable calls of a full grain may make no progress, before further ones are refused at once.
	roomWait = 5 * time.Second
	// mostBarred bounds busyState.barred.
	mostBarred = 64
)

// errSlowTurn says that a call was not run, and is for the secondary activation.
var errSlowTurn = errors.New("a slow method has the turn")

// secondary is a second activation of a grain, which serves only its reminders. The gate of the primary activation guards
// the other fields.
type secondary struct {
	*activation
	calls int // under way

	// The reminders that last left no room for a call, and since when they are the same.
	full      []uint64
	fullSince time.Time
}

// mayUseSecondary says whether a secondary activation may serve a call. The call must only list or change reminders and
// durable calls. It must not be diverted already, be a one-way call from another node, or come back to a turn of this grain
// (b). A block cannot use both activations, and a plan knows only one. So the call's attempt must not have used this
// activation or have a plan, and its block must not be barred.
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

	a.gate.lock()
	defer a.gate.unlock()

	return !slices.Contains(a.gate.barred, attempt.ID)
}

// hasUsedSecondary says whether the block of a call has used the secondary activation.
func (a *activation) hasUsedSecondary(r *request) bool {
	if r.in == nil {
		return false
	}

	a.gate.lock()
	d := a.gate.secondary
	a.gate.unlock()

	return d != nil && a.host.attempts.reported(r.in.Holder.Attempt, d.activation)
}

// barFromSecondary is for a block that has used the secondary activation, and now needs the grain itself. Its next
// attempts wait for the grain.
func (g *gate) barFromSecondary(block commit.ID) {
	g.lock()
	defer g.unlock()
	g.barred = append(g.barred[max(len(g.barred)+1-mostBarred, 0):], block)
}

// barIfBothUsed is called after a call of a transaction. Calls that it makes in parallel can reach both activations before either has
// reported. That dooms the attempt, and each further one would do the same.
func barIfBothUsed(a *activation, r *request) {
	attempt := r.in.Holder.Attempt
	if a.hasUsedSecondary(r) && a.host.attempts.reported(attempt, a) {
		a.gate.barFromSecondary(attempt.ID)
	}
}

// hasSlowTurn says whether a slow method or a backlog holds up a request that has waited for so long, and no block uses the
// grain's own copy of the reminders.
func (a *activation) hasSlowTurn(waited time.Duration) bool {
	a.gate.lock()
	defer a.gate.unlock()
	return a.hasSlowTurnLocked(waited)
}

// hasSlowTurnLocked is hasSlowTurn while the gate is locked.
func (a *activation) hasSlowTurnLocked(waited time.Duration) bool {
	g := &a.gate
	now := a.host.Now()

	// Once there is a secondary activation, waiting saves nothing.
	overdue := waited >= backlogWait || g.secondary != nil
	slow := func(t *turn) bool {
		return t.state&givenUp == 0 && (t.began != 0 && t.began.since(now) >= slowTurn || overdue && t.traits&ofBacklog != 0)
	}

	return g.allowsSecondary(&a.states) && (overdue && len(g.backlog) > 0 || slices.ContainsFunc(g.turns, slow))
}

// allowsSecondary reports whether the grain serves, and no block uses its own copy of the reminders. The gate is locked.
func (g *gate) allowsSecondary(states *txnStates) bool {
	by, locked := g.turnstile.Held()
	inUse := func(c *cell) bool {
		return c.key.State == wire.ReminderState && (locked && c.owner == by.Attempt || c.versions.Tentative())
	}
	return g.phase == serving && !states.any(inUse)
}

// escapesCycle reports whether the secondary activation can serve a request that a turn of the grain waits for. If a transaction
// uses the grain's reminders, it waits for that up to roomWait, because the transaction may itself wait for the turn.
func (r *request) escapesCycle(ctx context.Context, a *activation) bool {
	if !a.mayUseSecondary(r, reentry{}) {
		return false
	}

	for waited := time.Duration(0); ; waited += backlogWait {
		a.gate.lock()
		serves := a.gate.phase == serving
		r.inCycle = a.gate.allowsSecondary(&a.states)
		a.gate.unlock()

		if r.inCycle || !serves || waited >= roomWait || !backoff.Sleep(ctx, backlogWait) {
			return r.inCycle
		}
	}
}

// untilSlowTurn watches a request about reminders while it waits for the turn. If the request may be diverted, the context
// ends with errSlowTurn when a slow method or a backlog has the turn. After slowTurn the request overtakes the backlog.
func (a *activation) untilSlowTurn(ctx context.Context, call commit.CallID, mayDivert bool) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for waited := time.Duration(0); !mayDivert || !a.hasSlowTurn(waited); waited += backlogWait {
			if waited == slowTurn {
				a.gate.overtakeBacklog(call)
			}

			if !backoff.Sleep(ctx, backlogWait) {
				return
			}
		}

		cancel(errSlowTurn)
	}()

	return ctx, cancel
}

// overtakeBacklog moves the backlog to the end of the queue, if a call still waits.
func (g *gate) overtakeBacklog(call commit.CallID) {
	var wounds []commit.Attempt
	g.lock()

	for _, try := range g.backlog {
		if g.waiting[call] == nil || g.waiting[try] == nil {
			continue
		}

		wounds = append(wounds, g.signal(g.turnstile.Cancel(try))...)
		granted, out := g.turnstile.Arrive(try, commit.Holder{}, 0)
		if granted {
			out = append(out, commit.Signal{Kind: commit.Grant, Call: try})
		}

		wounds = append(wounds, g.signal(out)...)
	}

	g.unlockAndWound(wounds)
}

// leaveBacklog notes that a try waits no longer.
func (g *gate) leaveBacklog(try commit.CallID) {
	g.lock()
	defer g.unlock()
	g.backlog = without(g.backlog, try)
}

// runAtSecondary runs a call at the secondary activation, if that is still needed. Its results are those of run.
func (a *activation) runAtSecondary(ctx context.Context, r request) (verdict, error) {
	// An attempt that has used the secondary stays there. Any other call goes back to the primary if the slow turn has
	// ended.
	again := a.hasUsedSecondary(&r)
	a.gate.lock()

	switch {
	case a.gate.phase != serving:
		a.gate.unlock()
		return notRun, errEnded
	case r.inCycle && a.gate.allowsSecondary(&a.states):
	case !again && !a.hasSlowTurnLocked(backlogWait):
		a.gate.unlock()
		return a.run(ctx, &r)
	}

	s := a.gate.enterSecondary(a.newSecondary)
	a.gate.unlock()
	defer a.gate.leaveSecondary(s)

	r.diverted = true
	return s.run(ctx, &r)
}

// AwaitRoom slows callers down to the pace of a full backlog, so that a loop can store more durable calls than a grain holds.
// It returns true when one of all has finished. Only a secondary activation waits: in a turn of the primary, no call runs.
func (a *activation) AwaitRoom(ctx context.Context, all wire.Reminders) bool {
	primary := a.host.table.find(a.id())
	if primary == nil || primary == a {
		return false
	}

	since := primary.gate.noteFull(a, all)
	for !slices.ContainsFunc(all, a.Finished) {
		if time.Since(since) >= roomWait || !backoff.Sleep(ctx, backlogWait) {
			return false
		}
	}

	return true
}

// noteFull returns since when the secondary activation at has been full with the same reminders; zero if it has ended.
func (g *gate) noteFull(at *activation, all wire.Reminders) time.Time {
	ids := make([]uint64, len(all))
	for i := range all {
		ids[i] = all[i].ID
	}

	g.lock()
	defer g.unlock()

	s := g.secondary
	if s == nil || s.activation != at {
		return time.Time{}
	}

	if !slices.Equal(s.full, ids) {
		s.full = ids
		s.fullSince = time.Now()
	}

	return s.fullSince
}

func (a *activation) newSecondary() *secondary {
	s := &secondary{activation: newActivation(a.host, a.shard, a.id(), a.kind, a.grant())}
	// With an instance in place, the first turn loads no durable state and calls no OnActivate.
	s.gate.impl = s.core.NewGrain()
	return s
}

// enterSecondary counts a call of the secondary activation, which it creates if there is none. The primary activation
// does not end before leaveSecondary. The gate is locked.
func (g *gate) enterSecondary(create func() *secondary) *secondary {
	if g.secondary == nil {
		g.secondary = create()
	}

	g.secondary.calls++
	g.yielded++
	return g.secondary
}

func (g *gate) leaveSecondary(s *secondary) {
	g.lock()
	defer g.unlock()
	s.calls--
	g.yielded--
	g.checkDrained()
}

// recallSecondary ends the secondary activation, because a block has come to the grain's own copy of the reminders. It
// waits for the secondary's blocks, but not for long. The gate is locked before and after, not in between.
func (g *gate) recallSecondary() {
	for began := time.Now(); g.secondary != nil && time.Since(began) < slowTurn; {
		if g.secondary.isIdle() {
			g.secondary = nil
			break
		}

		g.unlock()
		time.Sleep(time.Millisecond)
		g.lock()
	}
}

// isIdle says whether all that the secondary activation has done is decided.
func (s *secondary) isIdle() bool {
	s.gate.lock()
	defer s.gate.unlock()
	return s.calls == 0 && s.gate.turnstile.Idle() && !s.states.any(func(c *cell) bool { return c.versions.Tentative() })
}

// reported says whether an activation has told the attempt's block what it did for it.
func (p *attemptTable) reported(a commit.Attempt, at *activation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.attempts[a]
	return t != nil && slices.ContainsFunc(t.visits, func(v *visit) bool { return v.at == at && v.reported })
}
