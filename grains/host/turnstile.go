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
func (a *activation) enter(ctx context.Context, t *turn, back back, r *running) (inside bool, err error) {
	var by commit.Holder
	if t.in != nil {
		if a.host.presence.join(t.in.Holder.Attempt, t.in.Coordinator, a) != nil {
			return false, a.tooLate(t, r)
		}
		if !a.anywhere() { // which has nothing to lock
			by = holder(t.in, t.from != nil || len(t.chain) > 0)
		}
		if t.in.Mode&link.ModePlanned != 0 && back.within == 0 {
			a.host.lines.await(ctx, commit.Place{Attempt: t.in.Holder.Attempt, Grain: a.id()})
		}
	}
	share := r.shares()
	a.wake()
	if a.deputy != nil {
		if a.rest(); a.isAtDeputy(r) {
			return false, a.bar(t, r)
		}
		a.wake()
	}
	inside = a.isPart(back)
	if !inside && a.phase == serving && t.in == nil && !r.own && a.fullOfEarlyTurns() {
		a.rest()
		return false, a.tooMany(r)
	}
	if !inside && a.phase == serving && !a.turnstile.Passes(by, back.within, share) {
		a.rest()
		if _, err := a.begin(a.host.Standing(), r.by, false); err != nil {
			return false, err
		}
		a.wake()
		inside = a.isPart(back)
		if !inside && a.phase == serving && !r.own && a.full() && !a.turnstile.Passes(by, back.within, share) {
			a.rest()
			return false, a.tooMany(r)
		}
	}
	ahead := !inside && a.goesAhead(by)
	if a.phase != serving && !inside && !ahead {
		var wounds []commit.Attempt
		if !a.host.faults.endInPeace.On() {
			younger, out := a.turnstile.Outwait(by)
			a.outwaited = a.outwaited || younger && !a.moving
			wounds = a.signal(out)
		}
		a.rest()
		a.act(wounds)
		return false, errEnded
	}
	granted, w, wounds := a.arrive(t, by, back.within, share)
	if granted {
		a.turns = append(a.turns, t)
		a.has(t, share, inside && back.within != 0)
	} else {
		w.back = inside
		if t.in != nil && a.hasWaitingTurn() {
			t.in.Waits()
		}
		if ahead {
			a.yielded++ // the activation does not end before the call has had its turn
		}
	}
	a.rest()
	a.act(wounds)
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
func (a *activation) awaitTurn(ctx context.Context, t *turn, r *running, w *waiter, ahead, within bool) error {
	if ahead {
		defer a.waited()
	}
	if r.hurried {
		var stop context.CancelCauseFunc
		ctx, stop = a.untilOccupied(ctx)
		defer stop(nil)
	}
	a.host.load.waiting.Add(1)
	err := a.await(link.KeepTray(ctx), t.call, w, patience)
	a.host.load.waiting.Add(-1)
	if err == nil {
		a.wake()
		a.turns = append(a.turns, t)
		a.has(t, r.shares(), within)
		a.rest()
		return nil
	}
	if err == context.Canceled && context.Cause(ctx) == errOccupied {
		return errOccupied
	}
	if err != errRefused {
		a.host.load.expired.Add(1)
		return &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + err.Error(), Ended: wire.EndOf(ctx)}
	}
	a.wake()
	defer a.rest()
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
func (a *activation) opens(by commit.Holder) {
	if a.youngest.Older(by.Timestamp) {
		a.youngest = by.Timestamp
	}
}

// waited says that a call that goes ahead waits no longer.
func (a *activation) waited() {
	a.wake()
	defer a.rest()
	a.yielded--
	a.settle()
}

// tooLate refuses a call whose attempt is over, as was heard here before it: no other try of the call may run.
func (a *activation) tooLate(t *turn, r *running) error {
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
		w = a.wait(t.call)
	}
	return granted, w, a.signal(out)
}

// has notes that a call has the turn now; a.mu is held.
func (a *activation) has(t *turn, share, within bool) {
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
	a.wake()
	if t.traits&ticking == 0 {
		if a.used = t.looked; a.used == 0 {
			a.used = a.host.Now()
		}
		a.used += a.host.Views.Lull.Skipped() // see Host.now
	}
	a.turns, a.inside = without(a.turns, t), without(a.inside, t.call)
	if t.state&away != 0 {
		a.abandon(t)
	}
	t.state |= left
	a.tellChange()
	wounds := a.signal(a.turnstile.Leave(t.call))
	if t.in != nil {
		wounds = append(wounds, a.returned(t)...)
	}
	a.settle()
	a.rest()
	a.act(wounds)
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
func (a *activation) tellChange() {
	if a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// alone waits until the calls that came back to the grain inside of call have left: one whose answer
// nobody waits for any more may still run, and no other turn may run beside it.
func (a *activation) alone(call commit.CallID) {
	a.wake()
	for a.inside[len(a.inside)-1] != call {
		changed := a.change()
		a.rest()
		<-changed
		a.wake()
	}
	a.rest()
}

// yield gives the turn of call up, to those who wait, and returns when it has come back. It comes back
// whatever happens meanwhile: the method that runs in it is not over. The error says that its block must not
// be tried again.
func (a *activation) yield(call commit.CallID, next commit.Holder) error {
	a.alone(call)
	a.wake()
	inside := a.inside
	a.inside = nil
	granted, out := a.turnstile.Yield(call, next)
	var w *waiter
	if !granted {
		w = a.wait(call)
		w.back = true
		a.yielded++
	}
	wounds := a.signal(out)
	a.rest()
	a.act(wounds)
	if !granted {
		<-w.done
		if !w.granted {
			a.regain(inside)
		}
	}
	a.wake()
	defer a.rest()
	a.inside = inside
	if !granted {
		a.yielded--
	}
	return a.mayRetry()
}

// mayRetry says why a block that was begun here must not be tried again; a.mu is held.
func (a *activation) mayRetry() error {
	if a.outwaited { // another try would let an older block wait again
		return fmt.Errorf("%s ends: call anew: %w", a.id(), wire.ErrAborted)
	}
	return nil
}

// regain gets a yielded turn back, as a plain one, after another coordinator has taken its block over.
func (a *activation) regain(inside []commit.CallID) {
	a.wake()
	granted, out := a.turnstile.Arrive(inside[0], commit.Holder{}, 0)
	var w *waiter
	if !granted {
		w = a.wait(inside[0])
		w.back = true
	}
	wounds := a.signal(out)
	a.rest()
	a.act(wounds)
	if w != nil {
		<-w.done // nobody refuses a plain call that comes back
	}
	a.wake()
	defer a.rest()
	for _, call := range inside[1:] {
		a.turnstile.Arrive(call, commit.Holder{}, inside[0])
	}
}

// wait notes a waiting call; a.mu is held.
func (a *activation) wait(call commit.CallID) *waiter {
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
		a.wake()
		if a.waiting[call] == w {
			delete(a.waiting, call)
			wounds := a.signal(a.turnstile.Cancel(call))
			a.rest()
			a.act(wounds)
			return err
		}
		a.rest() // answered meanwhile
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
func (a *activation) act(wounds []commit.Attempt) {
	for _, v := range wounds {
		if coordinator, ok := a.host.presence.wounded(v); ok {
			a.host.Blocks.Wound(coordinator, v)
		}
	}
}
