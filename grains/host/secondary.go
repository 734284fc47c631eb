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

// A method may keep its grain's turn for hours, and so may a backlog of durable calls and events that follow each other. Other
// callers must still be able to store durable calls there, and to list and clear reminders. So a secondary activation serves
// those requests meanwhile, and also the requests that the grain's own turn waits for. It has no state except the reminders, and
// is not in the table.
//
// The ledger isolates the two activations from each other, because it refuses a transaction that has read an old version. The
// rest of this file only avoids such conflicts, which would cost the slow method its turn. A request that the secondary
// activation cannot serve overtakes the backlog instead.

const (
	// slowTurn is how long a turn runs before a secondary activation is used. It is also how long a transaction waits for the
	// secondary activation to finish.
	slowTurn = time.Second
	// backlogWait is how long a request waits behind a backlog before a secondary activation is used. A backlog of quick methods
	// is served faster without one, because its deliveries need not ask the ledger whether they are still wanted.
	backlogWait = 20 * time.Millisecond
	// capacityWait is how long the durable calls of a grain that has no capacity for more of them may make no progress, before
	// further durable calls are refused immediately.
	capacityWait = 5 * time.Second
	// maxPrimaryOnly bounds busyState.primaryOnly.
	maxPrimaryOnly = 64
)

// errSlowTurn means that a call was not run, and should go to the secondary activation.
var errSlowTurn = errors.New("a slow method has the turn")

// secondary is a second activation of a grain, which serves only its reminders. The scheduler of the primary activation guards
// the other fields.
type secondary struct {
	*activation
	calls int // the number of calls in progress

	// The ids of the reminders that last left no capacity for a call, and since when that list has not changed.
	full      []uint64
	fullSince time.Time
}

// mayUseSecondary reports whether a secondary activation may serve a call. The call must only list or change reminders and
// durable calls. It must not be at the secondary activation already, be a one-way call from another node, or reenter a turn of
// this grain. A transaction cannot use both activations, and a plan (plan.go) knows only one. So the call's attempt must not have
// used this activation or have a plan, and its transaction must not be restricted to the primary activation (restrictToPrimary).
func (a *activation) mayUseSecondary(r *request, reentered reentry) bool {
	if !wire.IsAboutReminders(r.method) || r.diverted || r.onAdmitted != nil || a.isWorker() || reentered != (reentry{}) {
		return false
	}
	if r.branch == nil {
		return true
	}

	attempt := r.branch.Holder.Attempt
	if r.branch.Mode&link.ModePlanned != 0 || a.host.attempts.hasReported(attempt, a) {
		return false
	}

	a.scheduler.lock()
	defer a.scheduler.unlock()

	return !slices.Contains(a.scheduler.primaryOnly, attempt.ID)
}

// hasUsedSecondary reports whether the transaction of a branch has used the secondary activation. The branch may be nil.
func (a *activation) hasUsedSecondary(branch *link.Branch) bool {
	if branch == nil {
		return false
	}

	a.scheduler.lock()
	secondaryAct := a.scheduler.secondary
	a.scheduler.unlock()

	return secondaryAct != nil && a.host.attempts.hasReported(branch.Holder.Attempt, secondaryAct.activation)
}

// restrictToPrimary records a transaction that has used the secondary activation, and now needs the grain itself. Its next
// attempts wait for the primary activation.
func (sched *scheduler) restrictToPrimary(txID commit.ID) {
	sched.lock()
	defer sched.unlock()
	sched.primaryOnly = append(sched.primaryOnly[max(len(sched.primaryOnly)+1-maxPrimaryOnly, 0):], txID)
}

// restrictIfBothUsed is called after a call of a transaction, and when a hook reports its own transaction. Calls that a
// transaction makes in parallel can reach both activations before either has reported its reads and writes. That aborts the
// attempt, and each further attempt would do the same.
func restrictIfBothUsed(a *activation, branch *link.Branch) {
	attempt := branch.Holder.Attempt
	if a.hasUsedSecondary(branch) && a.host.attempts.hasReported(attempt, a) {
		a.scheduler.restrictToPrimary(attempt.ID)
	}
}

// hasSlowTurn reports whether a slow method or a backlog delays a request that has already waited for elapsed, and no transaction
// uses the grain's own copy of the reminders.
func (a *activation) hasSlowTurn(elapsed time.Duration) bool {
	a.scheduler.lock()
	defer a.scheduler.unlock()
	return a.hasSlowTurnLocked(elapsed)
}

// hasSlowTurnLocked is hasSlowTurn while the scheduler is locked.
func (a *activation) hasSlowTurnLocked(elapsed time.Duration) bool {
	sched := &a.scheduler
	now := a.host.Now()

	// Once there is a secondary activation, waiting saves nothing.
	overdue := elapsed >= backlogWait || sched.secondary != nil
	slow := func(t *turn) bool {
		return t.state&yieldedForCall == 0 && (t.startedAt != 0 && t.startedAt.since(now) >= slowTurn || overdue && t.traits&inBacklog != 0)
	}

	return sched.allowsSecondary(&a.states) && (overdue && len(sched.backlog) > 0 || slices.ContainsFunc(sched.turns, slow))
}

// allowsSecondary reports whether the grain is serving, and no transaction uses its own copy of the reminders. The scheduler is
// locked.
func (sched *scheduler) allowsSecondary(states *txnStates) bool {
	holder, locked := sched.turnstile.Held() // the attempt that has the lock of the transactional state
	inUse := func(c *cell) bool {
		return c.key.State == wire.ReminderState && (locked && c.owner == holder.Attempt || c.versions.Tentative())
	}
	return sched.phase == serving && !states.any(inUse)
}

// escapesCycle reports whether the secondary activation can serve a request that a turn of the grain waits for. If a transaction
// is using the grain's reminders, it waits for that transaction. The wait is limited to capacityWait, because the transaction may
// itself wait for the turn.
func (r *request) escapesCycle(ctx context.Context, a *activation) bool {
	if !a.mayUseSecondary(r, reentry{}) {
		return false
	}

	for elapsed := time.Duration(0); ; elapsed += backlogWait {
		a.scheduler.lock()
		serves := a.scheduler.phase == serving
		r.inCycle = a.scheduler.allowsSecondary(&a.states)
		a.scheduler.unlock()

		if r.inCycle || !serves || elapsed >= capacityWait || !backoff.Sleep(ctx, backlogWait) {
			return r.inCycle
		}
	}
}

// untilSlowTurn watches a request about reminders while it waits for the turn. If the request may be diverted to the secondary
// activation, the context ends with errSlowTurn when a slow method or a backlog has the turn. After slowTurn the request
// overtakes the backlog.
func (a *activation) untilSlowTurn(ctx context.Context, call commit.CallID, mayDivert bool) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		for elapsed := time.Duration(0); !mayDivert || !a.hasSlowTurn(elapsed); elapsed += backlogWait {
			if elapsed == slowTurn {
				a.scheduler.overtakeBacklog(call)
			}

			if !backoff.Sleep(ctx, backlogWait) {
				return
			}
		}

		cancel(errSlowTurn)
	}()

	return ctx, cancel
}

// overtakeBacklog moves the backlog to the end of the queue, if the given call is still waiting.
func (sched *scheduler) overtakeBacklog(call commit.CallID) {
	var wounds []commit.Attempt
	sched.lock()

	for _, delivery := range sched.backlog {
		if sched.waiting[call] == nil || sched.waiting[delivery] == nil {
			continue
		}

		wounds = append(wounds, sched.signal(sched.turnstile.Cancel(delivery))...)
		granted, signals := sched.turnstile.Arrive(delivery, commit.Holder{}, 0)
		if granted {
			signals = append(signals, commit.Signal{Kind: commit.Grant, Call: delivery})
		}

		wounds = append(wounds, sched.signal(signals)...)
	}

	sched.unlockAndWound(wounds)
}

// leaveBacklog records that a delivery has stopped waiting.
func (sched *scheduler) leaveBacklog(delivery commit.CallID) {
	sched.lock()
	defer sched.unlock()
	sched.backlog = without(sched.backlog, delivery)
}

// runAtSecondary runs a call at the secondary activation, if that is still needed. Its results are those of run. It changes
// r, so the caller passes a copy.
func (a *activation) runAtSecondary(ctx context.Context, r *request) (callOutcome, error) {
	// An attempt that has used the secondary stays there. Any other call goes back to the primary if the slow turn has
	// ended.
	usedSecondary := a.hasUsedSecondary(r.branch)
	a.scheduler.lock()

	switch {
	case a.scheduler.phase != serving:
		a.scheduler.unlock()
		return notRun, errEnded
	case r.inCycle && a.scheduler.allowsSecondary(&a.states):
	case !usedSecondary && !a.hasSlowTurnLocked(backlogWait):
		a.scheduler.unlock()
		return a.run(ctx, r)
	}

	s := a.scheduler.enterSecondary(a.newSecondary)
	a.scheduler.unlock()
	defer a.scheduler.leaveSecondary(s)

	r.diverted = true
	return s.run(ctx, r)
}

// AwaitRoom applies backpressure: it slows callers down to the rate of a full backlog, so that a loop can store more durable
// calls than a grain can hold. It returns true when one of the reminders has finished. Only a secondary activation waits, because
// no durable call can run during a turn of the primary.
func (a *activation) AwaitRoom(ctx context.Context, reminders wire.Reminders) bool {
	primary := a.host.table.find(a.id())
	if primary == nil || primary == a {
		return false
	}

	since := primary.scheduler.noteFull(a, reminders)
	for !slices.ContainsFunc(reminders, a.Finished) {
		if time.Since(since) >= capacityWait || !backoff.Sleep(ctx, backlogWait) {
			return false
		}
	}

	return true
}

// noteFull returns since when the secondary activation act has had the same reminders and no capacity for more, or zero if it has
// ended.
func (sched *scheduler) noteFull(act *activation, reminders wire.Reminders) time.Time {
	ids := make([]uint64, len(reminders))
	for i := range reminders {
		ids[i] = reminders[i].ID
	}

	sched.lock()
	defer sched.unlock()

	s := sched.secondary
	if s == nil || s.activation != act {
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
	s.scheduler.impl = s.core.NewGrain()
	return s
}

// enterSecondary counts a call of the secondary activation, which it creates if there is none. The primary activation
// does not end before leaveSecondary. The scheduler is locked.
func (sched *scheduler) enterSecondary(create func() *secondary) *secondary {
	if sched.secondary == nil {
		sched.secondary = create()
	}

	sched.secondary.calls++
	sched.yielded++
	return sched.secondary
}

func (sched *scheduler) leaveSecondary(s *secondary) {
	sched.lock()
	defer sched.unlock()
	s.calls--
	sched.yielded--
	sched.checkDrained()
}

// endSecondary ends the secondary activation, because a transaction needs the grain's own copy of the reminders. It waits for
// the secondary's transactions, for slowTurn at most. The scheduler is locked before and after, not in between.
func (sched *scheduler) endSecondary() {
	for start := time.Now(); sched.secondary != nil && time.Since(start) < slowTurn; {
		if sched.secondary.isIdle() {
			sched.secondary = nil
			break
		}

		sched.unlock()
		time.Sleep(time.Millisecond)
		sched.lock()
	}
}

// isIdle reports whether the secondary activation has no calls, and the outcomes of all its transactions are known.
func (s *secondary) isIdle() bool {
	s.scheduler.lock()
	defer s.scheduler.unlock()
	return s.calls == 0 && s.scheduler.turnstile.Idle() && !s.states.any(func(c *cell) bool { return c.versions.Tentative() })
}

// hasReported reports whether an activation has given the attempt's read and write sets to its transaction.
func (p *attemptTable) hasReported(id commit.Attempt, act *activation) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.attempts[id]
	return entry != nil && slices.ContainsFunc(entry.participantStates, func(v *participantState) bool { return v.activation == act && v.reported })
}
