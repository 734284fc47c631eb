package host

import (
	"context"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A running method can yield the turn of its [scheduler] temporarily, so that other calls run meanwhile. A reentrant method does so
// during its calls, any method while it waits in grains.Receive, and a transaction between two attempts. The turn is always
// reacquired before the method's code continues, and the activation does not end before that.
//
// There are three mechanisms. Each increments scheduler.yielded while the turn is yielded, which keeps the activation from ending.
//
//   - yieldForOneCall and reacquire. The method's goroutines may make several calls at once, which turn.outgoingCalls counts. The turn is
//     yielded for the first call, and reacquired after the last. Only one goroutine queues for the turn, and sets the state
//     returning.
//   - pin, before a transaction opens. For a transaction the turn is a lock, so a reader upgrades its shared turn to an exclusive
//     one.
//   - yield, between two attempts. The turn queues behind non-transactional calls and older transactions, together with the turns
//     that it is nested in.
//
// A local caller waits for the method itself to return, so a turn whose call's context has ended moves to the front of the queue
// (awaitReacquired). A method with //grain:pipelined then returns without its turn (turn_single_transaction.go).

// withoutTurn yields the turn while call runs, unless a transaction is open or grains.Parallel is waiting. It reacquires the
// turn before it returns.
func (sched *scheduler) withoutTurn(ctx context.Context, t *turn, call func() error) error {
	if t.branch == nil && wire.BlockOf(ctx) == nil && !t.flags.has(inParallel) && sched.yieldForOneCall(t) {
		defer sched.reacquire(t, commit.Holder{})
	}
	return call()
}

// yieldForOneCall yields the turn for one more call that t makes. It returns false if the turn is pinned or over. It also returns false
// if t is nested in a turn that is not yielded: no other call would be admitted, and t would have to queue behind the calls that
// wait for that outer turn.
func (sched *scheduler) yieldForOneCall(t *turn) bool {
	sched.lock()
	for t.state&(yieldedForCall|exited|pinned|sharing|nested) == 0 && sched.hasNested(t.call) {
		// A nested call is still running in the turn, although its caller no longer waits for the reply.
		sched.awaitChange()
	}

	if t.state&(exited|pinned|nested) != 0 || t.outgoingCalls == math.MaxUint16 {
		sched.unlock()
		return false
	}

	t.outgoingCalls++
	if t.state&yieldedForCall != 0 {
		t.flags.set(waitsConcurrently)
		sched.unlock()
		return true
	}

	t.state |= yieldedForCall
	sched.yielded++
	sched.turnHolders = slices.DeleteFunc(sched.turnHolders, func(c commit.CallID) bool { return c == t.call })
	sched.notifyChange()
	wounds := sched.signal(sched.turnstile.Leave(t.call))
	sched.unlockAndWound(wounds)

	return true
}

// reacquire undoes yieldForOneCall, and returns when t has the turn again. If several calls of t are in progress, the turn is reacquired
// after the last of them, because until then one of them may have to call back into this grain. holder is the attempt that is
// about to begin in t, if any. It wounds (aborts) younger attempts.
func (sched *scheduler) reacquire(t *turn, holder commit.Holder) {
	sched.lock()
	defer sched.unlock()

	t.outgoingCalls--
	for t.state&yieldedForCall != 0 {
		if t.outgoingCalls > 0 || t.state&returning != 0 {
			sched.awaitChange()
			continue
		}

		t.state |= returning
		if !sched.requestTurnAgain(t, holder) {
			return
		}

		t.state &^= returning
		if t.outgoingCalls > 0 { // another call has begun meanwhile, on another goroutine
			wounds := sched.signal(sched.turnstile.Leave(t.call))
			sched.notifyChange()
			sched.unlockAndWound(wounds)
			sched.lock()
			continue
		}

		sched.noteReacquired(t)
	}
}

// noteReacquired notes that t has the turn again. The scheduler is locked.
func (sched *scheduler) noteReacquired(t *turn) {
	t.state &^= yieldedForCall
	sched.yielded--
	sched.turnHolders = append(sched.turnHolders, t.call)
	sched.notifyChange()
}

// requestTurnAgain asks for the turn that t has yielded, and waits for it unconditionally. It returns false if t's method has
// returned. The scheduler is locked before and after, not in between.
func (sched *scheduler) requestTurnAgain(t *turn, holder commit.Holder) bool {
	if sched.shared.faults.skipReacquire.On() {
		return true
	}

	granted, w, wounds := sched.arriveAgain(t, holder)
	if w != nil {
		w.survivesEnd = true
	}

	sched.unlockAndWound(wounds)
	if !granted {
		sched.awaitReacquired(t, t.call, w)
	}

	sched.lock()

	// If the turnstile, the scheduler's state machine, has refused the attempt, the method still needs its turn. It then asks as a
	// non-transactional call, for which IsPlain is true.
	if t.state&exited == 0 && !granted && !w.granted && !holder.IsPlain() { // the attempt has ended meanwhile
		return sched.requestTurnAgain(t, commit.Holder{})
	}

	return t.state&exited == 0
}

// awaitReacquired waits until the turnstile answers w, which is the request of call to reacquire t's turn. When the context of
// t's call ends, it stops waiting for the lock and for the queue, and waits only for the running turn. A turn that was released
// temporarily during its transaction (turn_reclaim.go) does so immediately.
func (sched *scheduler) awaitReacquired(t *turn, call commit.CallID, w *waiter) {
	if !t.flags.has(reclaimsTurn) {
		select {
		case <-w.done:
			return
		case <-t.Context.Done():
		}
	}

	if !t.flags.set(expedited) {
		sched.lock()
		sched.unlockAndWound(sched.signal(sched.turnstile.Expedite(call)))
	}
	<-w.done
}

// arriveAgain is arrive for a turn that was yielded.
func (sched *scheduler) arriveAgain(t *turn, holder commit.Holder) (granted bool, w *waiter, wounds []commit.Attempt) {
	if holder.IsPlain() {
		return sched.arrive(t, holder, 0, t.state&sharing != 0)
	}

	granted, signals := sched.turnstile.Resume(t.call, holder)
	if !granted {
		w = sched.addWaiter(t.call)
	}

	return granted, w, sched.signal(signals)
}

// abandon ends a turn whose method has returned without waiting for the calls that the turn was yielded for. The scheduler
// is locked.
func (sched *scheduler) abandon(t *turn) {
	t.state &^= yieldedForCall
	sched.yielded--
	if w := sched.waiting[t.call]; w != nil {
		delete(sched.waiting, t.call)
		close(w.done)
	}
}

// pin gives t the turn exclusively, and keeps it from being yielded, because a transaction is about to be opened. It first waits
// for the calls of t that are in progress. waited is true if t had shared the turn, and had to wait for exclusive access. ok is
// false if t shares the turn with turns that wait for t.
func (sched *scheduler) pin(t *turn) (waited, ok bool) {
	// The turn may have been yielded early (turn_single_transaction.go).
	sched.reacquireYielded(t)
	sched.lock()

	for t.state&yieldedForCall != 0 {
		sched.awaitChange()
	}

	if t.state&sharing != 0 && t.state&nested != 0 {
		sched.unlock()
		return false, false
	}

	t.state |= pinned
	if t.state&sharing == 0 {
		sched.unlock()
		return false, true
	}

	t.state &^= sharing
	sched.yielded++
	sched.turnHolders = slices.DeleteFunc(sched.turnHolders, func(c commit.CallID) bool { return c == t.call })

	// Alone requests the turn exclusively. The reader releases its share while it waits, because two readers that kept their
	// shares would deadlock.
	granted, signals := sched.turnstile.Alone(t.call)
	var w *waiter
	if !granted {
		w = sched.addWaiter(t.call)
		w.survivesEnd = true
	}

	wounds := sched.signal(signals)
	sched.unlockAndWound(wounds)
	if !granted {
		sched.awaitReacquired(t, t.call, w)
	}

	sched.lock()
	sched.yielded--
	sched.turnHolders = append(sched.turnHolders, t.call)
	sched.unlock()

	return !granted, true
}

// unpin records that the transaction is over. The turn may be yielded again, and remains exclusive.
func (sched *scheduler) unpin(t *turn) {
	sched.lock()
	t.state &^= pinned
	sched.notifyChange()
	sched.unlock()
}

// awaitNested waits until all calls that are nested in a call have returned. A nested call may still run although its caller has
// stopped waiting, and no other turn may run concurrently with it.
func (sched *scheduler) awaitNested(call commit.CallID) {
	sched.lock()
	for sched.hasNested(call) {
		sched.awaitChange()
	}
	sched.unlock()
}

// yield releases a turn between two attempts of its transaction, and returns when it has reacquired the turn. It waits for that
// unconditionally, because the method has not returned. Only a single-transaction method may remain without its turn, as after
// yieldEarly. yield returns the result of mayRetry.
func (sched *scheduler) yield(t *turn, next commit.Holder) (retry bool) {
	call := t.call
	sched.awaitNested(call)
	sched.lock()
	holders := sched.turnHolders
	sched.turnHolders = nil
	granted, signals := sched.turnstile.Yield(call, next)
	var w *waiter
	if !granted {
		w = sched.addWaiter(call)
		w.survivesEnd = true
		sched.yielded++
	}

	wounds := sched.signal(signals)
	sched.unlockAndWound(wounds)

	switch {
	case granted:
	case t.isSingleTxn() && len(holders) == 1:
		if sched.await(t.Context, call, w, 0) != nil {
			return sched.remainYielded(t)
		}
	default:
		sched.awaitReacquired(t, call, w)
		if !w.granted {
			sched.reacquireOutsideTransaction(t, holders)
		}
	}

	sched.lock()
	defer sched.unlock()

	sched.turnHolders = holders
	if !granted {
		sched.yielded--
	}

	return sched.mayRetry()
}

// remainYielded handles a turn that has stopped waiting in yield: it marks the turn as yielded early. It returns the result of
// mayRetry.
func (sched *scheduler) remainYielded(t *turn) (retry bool) {
	sched.lock()
	defer sched.unlock()

	t.state = t.state&^pinned | yieldedForCall
	t.outgoingCalls++
	t.flags.set(yieldedEarly)
	sched.notifyChange()

	return sched.mayRetry()
}

// mayRetry reports whether a transaction that began here may make another attempt. It may not if an older transaction waits for
// the activation to end, because the older transaction would have to wait again. The scheduler is locked.
func (sched *scheduler) mayRetry() bool { return !sched.woundedAtEnd }

// reacquireOutsideTransaction reacquires a yielded turn as a call outside of transactions. The turnstile has refused the turn,
// because another coordinator has taken over its transaction. holders lists the calls that had the turn, the outermost first. The
// others are nested in the outermost call again.
func (sched *scheduler) reacquireOutsideTransaction(t *turn, holders []commit.CallID) {
	first := holders[0]
	sched.lock()
	granted, signals := sched.turnstile.Arrive(first, commit.Holder{}, 0)
	var w *waiter
	if !granted {
		w = sched.addWaiter(first)
		w.survivesEnd = true
	}

	wounds := sched.signal(signals)
	sched.unlockAndWound(wounds)
	if w != nil {
		sched.awaitReacquired(t, first, w) // a non-transactional call that reacquires its turn is never refused
	}

	sched.lock()
	defer sched.unlock()

	for _, call := range holders[1:] {
		sched.turnstile.Arrive(call, commit.Holder{}, first)
	}
}
