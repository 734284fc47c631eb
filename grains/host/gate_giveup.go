package host

import (
	"context"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A method that has begun can give up the turn of its [gate] for a while, so that other calls run meanwhile. A reentrant
// method does so during its calls, any method while it waits in grains.Receive, and a block between two attempts. The
// turn always comes back before the method's code goes on, and the activation does not end without it.
//
// There are three mechanisms. Each raises gate.yielded while the turn is away, which keeps the activation from ending.
//
//   - giveUp and comeBack. The method's goroutines may make several calls at once, which turn.callsOut counts. The turn is
//     given up for the first, and comes back after the last. Only one goroutine queues for it, and sets the state
//     returning.
//   - pin, before a block opens. For a block the turn is a lock, so a reader exchanges its share for the whole turn.
//   - yield, between two attempts. The turn queues behind plain calls and older blocks, together with the turns that it is
//     nested in.
//
// A local caller waits for the method itself, so a turn whose call's context has ended comes back first (awaitBack). A
// pipelined method then returns without its turn (oneblock.go).

// withoutTurn gives the turn up while call runs, unless a block is open or grains.Parallel waits. The turn is back before it returns.
func (g *gate) withoutTurn(ctx context.Context, t *turn, call func() error) error {
	if t.in == nil && wire.BlockOf(ctx) == nil && !t.marks.has(inParallel) && g.giveUp(t) {
		defer g.comeBack(t, commit.Holder{})
	}
	return call()
}

// giveUp gives the turn up for one more call that t makes. It returns false if the turn is pinned or over. It also returns
// false if t is nested in a turn that is kept: nobody would be let in, and t would come back behind those who wait for that
// turn.
func (g *gate) giveUp(t *turn) bool {
	g.lock()
	for t.state&(givenUp|exited|pinned|sharing|nested) == 0 && g.hasNested(t.call) {
		// A nested call still runs in the turn, although nobody waits for its answer any more.
		g.awaitChange()
	}

	if t.state&(exited|pinned|nested) != 0 || t.callsOut == math.MaxUint16 {
		g.unlock()
		return false
	}

	t.callsOut++
	if t.state&givenUp != 0 {
		t.marks.set(waitsConcurrently)
		g.unlock()
		return true
	}

	t.state |= givenUp
	g.yielded++
	g.inside = slices.DeleteFunc(g.inside, func(c commit.CallID) bool { return c == t.call })
	g.notifyChange()
	wounds := g.signal(g.turnstile.Leave(t.call))
	g.unlockAndWound(wounds)

	return true
}

// comeBack ends what giveUp began, and returns when t has the turn again. If several calls of t are under way, the turn
// comes back after the last of them: until then one of them may have to call back into this grain. By is the attempt
// that is about to begin in t, if any. It wounds younger ones.
func (g *gate) comeBack(t *turn, by commit.Holder) {
	g.lock()
	defer g.unlock()

	t.callsOut--
	for t.state&givenUp != 0 {
		if t.callsOut > 0 || t.state&returning != 0 {
			g.awaitChange()
			continue
		}

		t.state |= returning
		if !g.awaitReturn(t, by) {
			return
		}

		t.state &^= returning
		if t.callsOut > 0 { // another call has begun meanwhile, on another goroutine
			wounds := g.signal(g.turnstile.Leave(t.call))
			g.notifyChange()
			g.unlockAndWound(wounds)
			g.lock()
			continue
		}

		g.noteBack(t)
	}
}

// noteBack notes that t has the turn again. The gate is locked.
func (g *gate) noteBack(t *turn) {
	t.state &^= givenUp
	g.yielded--
	g.inside = append(g.inside, t.call)
	g.notifyChange()
}

// awaitReturn waits for the turn that t has given up, whatever happens meanwhile. It returns false if t's method has
// returned. The gate is locked before and after, not in between.
func (g *gate) awaitReturn(t *turn, by commit.Holder) bool {
	if g.shared.faults.comeBackBeside.On() {
		return true
	}

	granted, w, wounds := g.arriveAgain(t, by)
	if w != nil {
		w.returns = true
	}

	g.unlockAndWound(wounds)
	if !granted {
		g.awaitBack(t, t.call, w)
	}

	g.lock()

	// If the turnstile has refused the attempt, the method still needs its turn, and asks as a plain call.
	if t.state&exited == 0 && !granted && !w.granted && !by.IsPlain() { // the attempt has ended meanwhile
		return g.awaitReturn(t, commit.Holder{})
	}

	return t.state&exited == 0
}

// awaitBack waits until the turnstile answers w, with which call asks for t's turn again. When the context of t's call ends,
// it stops waiting for the lock and for the queue, and waits only for the turn that is running. A turn that was lent does so at once.
func (g *gate) awaitBack(t *turn, call commit.CallID, w *waiter) {
	if !t.marks.has(reclaims) {
		select {
		case <-w.done:
			return
		case <-t.Context.Done():
		}
	}

	if !t.marks.set(expedited) {
		g.lock()
		g.unlockAndWound(g.signal(g.turnstile.Expedite(call)))
	}
	<-w.done
}

// arriveAgain is arrive for a turn that was given up.
func (g *gate) arriveAgain(t *turn, by commit.Holder) (granted bool, w *waiter, wounds []commit.Attempt) {
	if by.IsPlain() {
		return g.arrive(t, by, 0, t.state&sharing != 0)
	}

	granted, out := g.turnstile.Resume(t.call, by)
	if !granted {
		w = g.addWaiter(t.call)
	}

	return granted, w, g.signal(out)
}

// abandon ends a turn whose method has returned without waiting for the calls that the turn was given up for. The gate
// is locked.
func (g *gate) abandon(t *turn) {
	t.state &^= givenUp
	g.yielded--
	if w := g.waiting[t.call]; w != nil {
		delete(g.waiting, t.call)
		close(w.done)
	}
}

// pin gives t the turn alone, and keeps it from being given up, because a block is about to be opened. It first waits
// for the calls of t that are under way. Waited says that t had shared the turn, and has waited for it. Ok is false if
// t shares the turn with turns that wait for t.
func (g *gate) pin(t *turn) (waited, ok bool) {
	// The turn may have been given up early (oneblock.go).
	g.takeBack(t)
	g.lock()

	for t.state&givenUp != 0 {
		g.awaitChange()
	}

	if t.state&sharing != 0 && t.state&nested != 0 {
		g.unlock()
		return false, false
	}

	t.state |= pinned
	if t.state&sharing == 0 {
		g.unlock()
		return false, true
	}

	t.state &^= sharing
	g.yielded++
	g.inside = slices.DeleteFunc(g.inside, func(c commit.CallID) bool { return c == t.call })

	// The reader drops its share while it waits: two that kept theirs would wait for each other.
	granted, out := g.turnstile.Alone(t.call)
	var w *waiter
	if !granted {
		w = g.addWaiter(t.call)
		w.returns = true
	}

	wounds := g.signal(out)
	g.unlockAndWound(wounds)
	if !granted {
		g.awaitBack(t, t.call, w)
	}

	g.lock()
	g.yielded--
	g.inside = append(g.inside, t.call)
	g.unlock()

	return !granted, true
}

// unpin says that the block is over. The turn may be given up again, and is not shared.
func (g *gate) unpin(t *turn) {
	g.lock()
	t.state &^= pinned
	g.notifyChange()
	g.unlock()
}

// awaitNested waits until all calls that are nested in a call have left. A nested call may still run although its caller has
// stopped waiting, and no other turn may run beside it.
func (g *gate) awaitNested(call commit.CallID) {
	g.lock()
	for g.hasNested(call) {
		g.awaitChange()
	}
	g.unlock()
}

// yield gives a turn up between two attempts of its block, and returns when it has come back. It comes back whatever
// happens meanwhile, because its method is not over. Only the turn of a method that is one block may stay away, as after giveUpEarly.
// The result is that of mayRetry.
func (g *gate) yield(t *turn, next commit.Holder) (retry bool) {
	call := t.call
	g.awaitNested(call)
	g.lock()
	inside := g.inside
	g.inside = nil
	granted, out := g.turnstile.Yield(call, next)
	var w *waiter
	if !granted {
		w = g.addWaiter(call)
		w.returns = true
		g.yielded++
	}

	wounds := g.signal(out)
	g.unlockAndWound(wounds)

	switch {
	case granted:
	case t.isOneBlock() && len(inside) == 1:
		if g.await(t.Context, call, w, 0) != nil {
			return g.stayAway(t)
		}
	default:
		g.awaitBack(t, call, w)
		if !w.granted {
			g.regain(t, inside)
		}
	}

	g.lock()
	defer g.unlock()

	g.inside = inside
	if !granted {
		g.yielded--
	}

	return g.mayRetry()
}

// stayAway makes a yielded turn that waits no longer one that was given up early. The result is that of mayRetry.
func (g *gate) stayAway(t *turn) (retry bool) {
	g.lock()
	defer g.unlock()

	t.state = t.state&^pinned | givenUp
	t.callsOut++
	t.marks.set(givenUpEarly)
	g.notifyChange()

	return g.mayRetry()
}

// mayRetry says whether a block that was begun here may have another attempt. It may not if an older block waits for the
// activation's end, because that block would have to wait again. The gate is locked.
func (g *gate) mayRetry() bool { return !g.woundedAtEnd }

// regain gets a yielded turn back as a call outside of blocks. The turnstile has refused it, because another coordinator has
// taken its block over. Inside has the calls that had the turn, the outermost first. The others are nested in that one
// again.
func (g *gate) regain(t *turn, inside []commit.CallID) {
	first := inside[0]
	g.lock()
	granted, out := g.turnstile.Arrive(first, commit.Holder{}, 0)
	var w *waiter
	if !granted {
		w = g.addWaiter(first)
		w.returns = true
	}

	wounds := g.signal(out)
	g.unlockAndWound(wounds)
	if w != nil {
		g.awaitBack(t, first, w) // nobody refuses a plain call that comes back
	}

	g.lock()
	defer g.unlock()

	for _, call := range inside[1:] {
		g.turnstile.Arrive(call, commit.Holder{}, first)
	}
}
