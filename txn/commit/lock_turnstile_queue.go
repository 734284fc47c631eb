package commit

import "slices"

// This file implements the queues of a [Turnstile]: which waiting call goes next, and which holders the waiting calls wound
// (abort). Two invariants must hold after each change. First, a younger transaction never keeps an older one waiting without being
// wounded, which prevents deadlocks. (A call with AwaitsTurn cannot be part of a deadlock, and wounds nobody.) Second, transactions
// overtake each other by age, but never push a non-transactional call back, which prevents starvation.
//
// queue is in order of arrival, and is a window into buffer. While the grain is not activated yet (cold), readers get the turn
// one at a time. Signals accumulate in t.signals, which the calling exported method empties first and returns at the end.

func (t *Turnstile) emit(s Signal) []Signal {
	t.signals = append(t.signals, s)
	return t.signals
}

// grantOrWound grants the lock and the turn if they have become free, and wounds the holders that older transactions still wait for.
func (t *Turnstile) grantOrWound() []Signal {
	if t.lock.IsPlain() && len(t.lockQueue) > 0 {
		t.grantLock()
	}
	t.admit()
	return t.woundForWaiters()
}

// grantLock gives the free lock to the attempt of the first call that waits for it, and grants all waiting calls of that
// attempt.
func (t *Turnstile) grantLock() {
	holder := t.lockQueue[0].holder
	t.lock, t.lockWounded = holder, t.turn.wounded && t.turn.holder.Attempt == holder.Attempt
	rest := t.lockQueue[:0]
	for _, w := range t.lockQueue {
		if w.holder.Attempt == holder.Attempt {
			t.emit(Signal{Kind: Grant, Call: w.call})
		} else {
			rest = append(rest, w)
		}
	}

	t.lockQueue = rest
}

// admit fills a free turn from the queue. The first waiter that could run decides: if it is a non-transactional call, it gets the
// turn, and if it belongs to a transaction, the oldest transaction that can run gets the turn. Consecutive readers are admitted
// together.
func (t *Turnstile) admit() {
	for t.turn.free() && len(t.queue) > 0 {
		i := t.pick()
		if i < 0 {
			return
		}

		w := t.queue[i]
		share := w.shared && !t.cold
		if !share && !t.isTurnFree() {
			return
		}

		t.unqueue(i)
		switch {
		case share:
			t.readers = append(t.readers, w.call)
		case w.yielded != nil:
			t.turn = *w.yielded
		default:
			t.turn = turn{nested: t.turn.nested[:0]}
			t.enter(w.call, w.holder)
			t.turn.shared = w.shared
		}

		t.emit(Signal{Kind: Grant, Call: w.call})
	}
}

// pick returns the index of the waiter that gets the turn next, or -1 if none can have it.
func (t *Turnstile) pick() int {
	pick := -1
	for i := range t.queue {
		w := &t.queue[i]
		if !t.lockAllows(w.holder) {
			continue
		}

		if w.holder.IsPlain() {
			if pick < 0 {
				return i
			}
			continue
		}

		if pick < 0 || w.holder.mayWound(t.queue[pick].holder) {
			pick = i
		}
	}

	return pick
}

// push appends a waiter. It reuses the space that departed waiters have freed at the beginning of buffer.
func (t *Turnstile) push(w waiter) {
	if len(t.queue) == 0 {
		t.queue = t.buffer[:0]
	} else if len(t.queue) == cap(t.queue) && cap(t.buffer) >= 2*len(t.queue) {
		n := copy(t.buffer[:cap(t.buffer)], t.queue)
		clear(t.queue)
		t.queue = t.buffer[:n]
	}

	if len(t.queue) < cap(t.queue) {
		t.queue = append(t.queue, w)
		return
	}

	t.queue = append(t.queue, w)
	t.buffer = t.queue[:0]
}

// Shrink frees the buffers of an idle turnstile, and reports whether there was anything to free.
func (t *Turnstile) Shrink() bool {
	if cap(t.buffer)+cap(t.lockQueue)+cap(t.signals) == 0 || !t.Idle() || len(t.lockQueue) > 0 {
		return false
	}

	t.queue = nil
	t.buffer = nil
	t.lockQueue = nil
	t.signals = nil

	return true
}

// unqueue removes the waiter at pick. If its transaction has overtaken other transactions that could run, each of those moves
// back to the position of the next one. So the position that disappears is that of the first transaction, and non-transactional
// calls move nearer to the front.
func (t *Turnstile) unqueue(pick int) {
	w := t.queue[pick]
	if !w.holder.IsPlain() {
		for i := pick - 1; i >= 0; i-- {
			if !t.queue[i].holder.IsPlain() && t.lockAllows(t.queue[i].holder) {
				t.queue[pick], t.queue[i] = t.queue[i], t.queue[pick]
				pick = i
			}
		}
	}

	copy(t.queue[1:pick+1], t.queue[:pick]) // usually no waiter precedes pick
	t.queue[0] = waiter{}
	t.queue = t.queue[1:]
}

// woundForWaiters wounds, once, each holder that an older transaction waits for.
func (t *Turnstile) woundForWaiters() []Signal {
	if (t.lock.IsPlain() || t.lockWounded) && (t.turn.holder.IsPlain() || t.turn.wounded) {
		return t.signals // nobody is left to wound, however long the queue is
	}

	for i := range t.queue {
		t.woundFor(t.queue[i].holder, true)
	}

	for i := range t.lockQueue {
		t.woundFor(t.lockQueue[i].holder, false)
	}

	return t.signals
}

// woundFor wounds the holders of the lock and of the turn, if requester is older and waits for them. needsTurn is false for a
// call that already has the turn. An attempt that holds both gets only one signal.
func (t *Turnstile) woundFor(requester Holder, needsTurn bool) {
	if requester.IsPlain() || requester.Need == AwaitsTurn {
		return
	}

	woundsLock := requester.Need == NeedsLock && !t.lock.IsPlain() && requester.mayWound(t.lock)
	woundsTurn := needsTurn && !t.ignoreTurns.On() && !t.turn.free() && !t.turn.holder.IsPlain() && requester.mayWound(t.turn.holder)

	// A transaction that reads a snapshot ([Cut]) has the turn without needing the lock. Wounding it helps only if requester could
	// then run.
	woundsTurn = woundsTurn && (t.turn.holder.Need == NeedsLock || t.lockAllows(requester))
	sameAttempt := t.lock.Attempt == t.turn.holder.Attempt
	if woundsLock && !t.lockWounded {
		t.lockWounded = true
		if !(sameAttempt && t.turn.wounded) {
			t.emit(Signal{Kind: Wound, Attempt: t.lock.Attempt})
		}
	}

	if woundsTurn && !t.turn.wounded {
		t.turn.wounded = true
		if !(sameAttempt && t.lockWounded) {
			t.emit(Signal{Kind: Wound, Attempt: t.turn.holder.Attempt})
		}
	}
}

// refuse refuses all waiting calls whose holders match.
func (t *Turnstile) refuse(match func(Holder) bool) {
	rest := t.queue[:0]
	for _, w := range t.queue {
		switch {
		case !match(w.holder):
			rest = append(rest, w)
		default:
			t.emit(Signal{Kind: Refuse, Call: w.call})
		}
	}

	clear(t.queue[len(rest):])
	t.queue = rest
	remainingLockWaiters := t.lockQueue[:0]
	for _, w := range t.lockQueue {
		if match(w.holder) {
			t.emit(Signal{Kind: Refuse, Call: w.call})
		} else {
			remainingLockWaiters = append(remainingLockWaiters, w)
		}
	}

	t.lockQueue = remainingLockWaiters
}

// dropQueued removes a call that waits for the turn. A yielded turn may have several calls, and stays queued until the last of
// them has left. Once the call that yielded it has left, it waits as a non-transactional turn.
func (t *Turnstile) dropQueued(call CallID) {
	rest := t.queue[:0]
	for _, w := range t.queue {
		if w.yielded == nil && w.call == call {
			continue
		}

		if w.yielded != nil && w.yielded.has(call) {
			w.yielded.remove(call)
			if w.yielded.free() {
				continue
			}

			if w.call == call { // the other calls still need the turn back
				w.holder = Holder{}
			}
		}

		rest = append(rest, w)
	}

	clear(t.queue[len(rest):])
	t.queue = rest
}

// dropLockWaiter removes a call that waits for the lock.
func (t *Turnstile) dropLockWaiter(call CallID) {
	t.lockQueue = slices.DeleteFunc(t.lockQueue, func(w lockWaiter) bool { return w.call == call })
}

func (t *Turnstile) markEnded(a Attempt) { t.ended.add(a) }

func (t *Turnstile) isEnded(a Attempt) bool { return t.ended.has(a) }

// supersede records that the attempts before holder's attempt are over. Their waiting calls are refused: an earlier attempt must
// not wait for a later one, because the two may differ in age if their ID was taken over. An earlier attempt keeps its lock or
// turn until its Release, and can still be wounded.
func (t *Turnstile) supersede(holder Holder) {
	previous := holder.Attempt
	if previous.N < 2 {
		return
	}

	previous.N--
	if t.isEnded(previous) {
		return
	}

	t.markEnded(previous)
	t.refuse(func(o Holder) bool { return o.Attempt.ID == previous.ID && o.Attempt.N <= previous.N })
}
