package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// How calls take the turn of an activation, yield it and leave it. commit.Turnstile decides.

// enter waits until the call has the turn, and says whether it is a part of another one, or may run like one. A call that
// would wait where no turn may start is refused at once.
func (a *activation) enter(ctx context.Context, t *turn, back reentry, r *request) (inside bool, err error) {
	var by commit.Holder
	if t.in != nil {
		if a.host.attempts.join(t.in.Holder.Attempt, t.in.Coordinator, a) != nil {
			return false, a.tooLate(t, r)
		}
		if !a.isWorker() { // which has nothing to lock
			by = holderOf(t.in, t.from != nil || len(t.chain) > 0)
		}
		if t.in.Mode&link.ModePlanned != 0 && back.within == 0 {
			a.host.lines.await(ctx, commit.Place{Attempt: t.in.Holder.Attempt, Grain: a.id()})
		}
	}
	share := r.shares()
	a.lock()
	if a.secondary != nil {
		if a.unlock(); a.hasUsedSecondary(r) {
			return false, a.barFromSecondary(t, r)
		}
		a.lock()
	}
	inside = a.isPart(back)
	if !inside && a.phase == serving && t.in == nil && !r.internal && a.fullOfEarlyTurns() {
		a.unlock()
		return false, a.tooMany(r)
	}
	if !inside && a.phase == serving && !a.turnstile.Passes(by, back.within, share) {
		a.unlock()
		if _, err := a.mayBegin(a.host.Standing(), r.by, false); err != nil {
			return false, err
		}
		a.lock()
		inside = a.isPart(back)
		if !inside && a.phase == serving && !r.internal && a.isFull() && !a.turnstile.Passes(by, back.within, share) {
			a.unlock()
			return false, a.tooMany(r)
		}
	}
	ahead := !inside && a.goesAhead(by)
	if a.phase != serving && !inside && !ahead {
		var wounds []commit.Attempt
		if !a.host.faults.endInPeace.On() {
			younger, out := a.turnstile.Outwait(by)
			a.woundedAtEnd = a.woundedAtEnd || younger && !a.moving
			wounds = a.signal(out)
		}
		a.unlock()
		a.wound(wounds)
		return false, errEnded
	}
	granted, w, wounds := a.arrive(t, by, back.within, share)
	if granted {
		a.turns = append(a.turns, t)
		a.noteTurn(t, share, inside && back.within != 0)
	} else {
		w.returns = inside
		if t.in != nil && a.hasWaitingTurn() {
			t.in.Waits()
		}
		if ahead {
			a.yielded++ // the activation does not end before the call has had its turn
		}
	}
	a.unlock()
	a.wound(wounds)
	if r.admitted != nil {
		r.admitted()
	}
	if granted {
		return inside || ahead, nil
	}
	if err := a.awaitTurn(ctx, t, r, w, ahead, inside && back.within != 0); err != nil {
		return false, err
	}
	return inside || ahead, nil
}

// awaitTurn is the part of enter for a call that has to wait.
func (a *activation) awaitTurn(ctx context.Context, t *turn, r *request, w *waiter, ahead, within bool) error {
	if ahead {
		defer a.endWaitAhead()
	}
	if r.mayDivert {
		var stop context.CancelCauseFunc
		ctx, stop = a.untilSlowTurn(ctx)
		defer stop(nil)
	}
	a.host.limits.waiting.Add(1)
	err := a.await(link.KeepTray(ctx), t.call, w, maxWait)
	a.host.limits.waiting.Add(-1)
	if err == nil {
		a.lock()
		a.turns = append(a.turns, t)
		a.noteTurn(t, r.shares(), within)
		a.unlock()
		return nil
	}
	if err == context.Canceled && context.Cause(ctx) == errSlowTurn {
		return errSlowTurn
	}
	if err != errRefused {
		a.host.limits.expired.Add(1)
		return &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + err.Error(), Ended: wire.EndOf(ctx)}
	}
	a.lock()
	defer a.unlock()
	if a.phase != serving || t.in == nil {
		return errEnded
	}
	return a.tooLate(t, r)
}

// goesAhead says whether a block's call is let in although the grain moves; a.mu is held. A younger block that was opened
// here keeps the activation from ending, and may need what the older one holds. It cannot run again elsewhere, because its
// method has begun. So both end here, the older first. New blocks are younger, and do not delay the move.
func (a *activation) goesAhead(by commit.Holder) bool {
	return a.moving && a.phase.hasTurns() && !by.IsPlain() && by.Timestamp.Older(a.youngest) && !a.host.faults.endInPeace.On()
}

// opens notes the age of a block that a turn begins here, before the block waits for anything; a.mu is held.
func (a *activation) noteBlock(by commit.Holder) {
	if a.youngest.Older(by.Timestamp) {
		a.youngest = by.Timestamp
	}
}

// waited says that a call that goes ahead waits no longer.
func (a *activation) endWaitAhead() {
	a.lock()
	defer a.unlock()
	a.yielded--
	a.checkDrained()
}

// tooLate refuses a call whose attempt is over, as was heard here before it: no other try of the call may run.
func (a *activation) tooLate(t *turn, r *request) error {
	err := &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrAborted, Detail: "the atomic block's attempt is over"}
	t.in.Doom(err)
	return err
}

// arrive asks for the turn; where it is not granted, w is what to wait for. a.mu is held.
func (a *activation) arrive(t *turn, by commit.Holder, within commit.CallID, share bool) (granted bool, w *waiter, wounds []commit.Attempt) {
	if a.impl == nil {
		a.turnstile.Cold()
	}
	var out []commit.Signal
	switch {
	case share && a.host.faults.readBeside.On():
		granted = true
	case share:
		granted, out = a.turnstile.Share(t.call, within)
	default:
		granted, out = a.turnstile.Arrive(t.call, by, within)
	}
	if !granted {
		w = a.addWaiter(t.call)
	}
	return granted, w, a.signal(out)
}

// has notes that a call has the turn now; a.mu is held.
func (a *activation) noteTurn(t *turn, share, within bool) {
	a.inside = append(a.inside, t.call)
	if share {
		t.state |= sharing
	}
	if within {
		t.state |= nested
	}
}

// leave ends a turn, unless a method goes on in it.
func (a *activation) leave(t *turn) {
	if t.kept.Add(-1) < 0 {
		a.exit(t)
	}
}

// without removes an element. It is fast where that is the only one, as at the end of most turns.
func without[T comparable](all []T, one T) []T {
	if len(all) == 1 && all[0] == one {
		var none T
		all[0] = none
		return all[:0]
	}
	return slices.DeleteFunc(all, func(other T) bool { return other == one })
}

// exit ends a turn.
func (a *activation) exit(t *turn) {
	a.lock()
	if t.traits&housekeeping == 0 {
		if a.lastUsed = t.repliedAt; a.lastUsed == 0 {
			a.lastUsed = a.host.Now()
		}
		a.lastUsed += a.host.Views.Lull.Skipped() // see Host.now
	}
	a.turns, a.inside = without(a.turns, t), without(a.inside, t.call)
	if t.state&givenUp != 0 {
		a.abandon(t)
	}
	t.state |= exited
	a.notifyChange()
	wounds := a.signal(a.turnstile.Leave(t.call))
	if t.in != nil {
		wounds = append(wounds, a.callReturned(t)...)
	}
	a.checkDrained()
	a.unlock()
	a.wound(wounds)
	t.finish()
}

// change is closed at the next change of what turns wait for, and of who has the turn; a.mu is held.
func (a *activation) change() <-chan struct{} {
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}

// tellChange tells those who wait for one; a.mu is held.
func (a *activation) notifyChange() {
	if a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// alone waits until the calls that came back to the grain inside of call have left: one whose answer
// nobody waits for any more may still run, and no other turn may run beside it.
func (a *activation) awaitNested(call commit.CallID) {
	a.lock()
	for a.inside[len(a.inside)-1] != call {
		changed := a.change()
		a.unlock()
		<-changed
		a.lock()
	}
	a.unlock()
}

// yield gives the turn of call up, to those who wait, and returns when it has come back. It comes back
// whatever happens meanwhile: the method that runs in it is not over. The error says that its block must not
// be tried again.
func (a *activation) yield(call commit.CallID, next commit.Holder) error {
	a.awaitNested(call)
	a.lock()
	inside := a.inside
	a.inside = nil
	granted, out := a.turnstile.Yield(call, next)
	var w *waiter
	if !granted {
		w = a.addWaiter(call)
		w.returns = true
		a.yielded++
	}
	wounds := a.signal(out)
	a.unlock()
	a.wound(wounds)
	if !granted {
		<-w.done
		if !w.granted {
			a.regain(inside)
		}
	}
	a.lock()
	defer a.unlock()
	a.inside = inside
	if !granted {
		a.yielded--
	}
	return a.mayRetry()
}

// mayRetry says why a block that was begun here must not be tried again; a.mu is held.
func (a *activation) mayRetry() error {
	if a.woundedAtEnd { // another try would let an older block wait again
		return fmt.Errorf("%s ends: call anew: %w", a.id(), wire.ErrAborted)
	}
	return nil
}

// regain gets a yielded turn back, as a plain one, after another coordinator has taken its block over.
func (a *activation) regain(inside []commit.CallID) {
	a.lock()
	granted, out := a.turnstile.Arrive(inside[0], commit.Holder{}, 0)
	var w *waiter
	if !granted {
		w = a.addWaiter(inside[0])
		w.returns = true
	}
	wounds := a.signal(out)
	a.unlock()
	a.wound(wounds)
	if w != nil {
		<-w.done // nobody refuses a plain call that comes back
	}
	a.lock()
	defer a.unlock()
	for _, call := range inside[1:] {
		a.turnstile.Arrive(call, commit.Holder{}, inside[0])
	}
}

// wait notes a waiting call; a.mu is held.
func (a *activation) addWaiter(call commit.CallID) *waiter {
	w := &waiter{done: make(chan struct{})}
	if a.waiting == nil {
		a.waiting = map[commit.CallID]*waiter{}
	}
	a.waiting[call] = w
	return w
}

// await waits for a call to be granted what it waits for, and for patience, where that is not 0 and ctx has no
// deadline. It returns errRefused, errTooLong or ctx's error, after which the call waits no longer.
func (a *activation) await(ctx context.Context, call commit.CallID, w *waiter, patience time.Duration) error {
	var late <-chan time.Time
	if _, bounded := ctx.Deadline(); !bounded && patience > 0 {
		t := time.NewTimer(patience)
		defer t.Stop()
		late = t.C
	}
	var err error
	select {
	case <-w.done:
	case <-ctx.Done():
		err = ctx.Err()
	case <-late:
		err = errTooLong
	}
	if err != nil {
		a.lock()
		if a.waiting[call] == w {
			delete(a.waiting, call)
			wounds := a.signal(a.turnstile.Cancel(call))
			a.unlock()
			a.wound(wounds)
			return err
		}
		a.unlock() // answered meanwhile
	}
	if !w.granted {
		return errRefused
	}
	return nil
}

// signal tells waiters what the turnstile says and returns the wounds, to be acted on without a.mu.
func (a *activation) signal(signals []commit.Signal) (wounds []commit.Attempt) {
	for _, s := range signals {
		switch s.Kind {
		case commit.Wound:
			wounds = append(wounds, s.Attempt)
		case commit.Grant, commit.Refuse:
			if w := a.waiting[s.Call]; w != nil {
				delete(a.waiting, s.Call)
				w.granted = s.Kind == commit.Grant
				close(w.done)
			}
		}
	}
	return wounds
}

// act tells coordinators that older blocks need what their attempts hold; a.mu is not held.
func (a *activation) wound(wounds []commit.Attempt) {
	for _, v := range wounds {
		if coordinator, ok := a.host.attempts.wounded(v); ok {
			a.host.Blocks.Wound(coordinator, v)
		}
	}
}
