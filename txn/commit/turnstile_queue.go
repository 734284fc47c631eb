package commit

import "slices"

// This file has the queues of a [Turnstile]: which waiting call goes next, and which holders the waiting calls wound. Two
// rules must hold after each change. A younger block never keeps an older one waiting without being wounded, which prevents
// deadlocks. (A call with AwaitsTurn cannot be part of one, and wounds nobody.) And blocks overtake each other by age, but
// never push a plain call back, so nobody starves.
//
// queue is in order of arrival, and is a window into buffer. While the grain is not activated yet (cold), readers get the
// turn one at a time. Signals collect in t.out, which the exported method has emptied and returns.

func (t *Turnstile) emit(s Signal) []Signal {
	t.out = append(t.out, s)
	return t.out
}

// settle grants what has become free, and wounds the holders that older blocks still wait for.
func (t *Turnstile) settle() []Signal {
	if t.lock.IsPlain() && len(t.lockQueue) > 0 {
		t.grantLock()
	}
	t.admit()
	return t.woundForWaiters()
}

// grantLock gives the free lock to the attempt of the first call that waits for it, and grants all waiting calls of that
// attempt.
func (t *Turnstile) grantLock() {
	by := t.lockQueue[0].by
	t.lock, t.lockWounded = by, t.turn.wounded && t.turn.holder.Attempt == by.Attempt
	rest := t.lockQueue[:0]
	for _, w := range t.lockQueue {
		if w.by.Attempt == by.Attempt {
			t.emit(Signal{Kind: Grant, Call: w.call})
		} else {
			rest = append(rest, w)
		}
	}

	t.lockQueue = rest
}

// admit fills a free turn from the queue. The first waiter that could run decides: if it is a plain call, it gets the turn,
// and if it is of a block, the oldest block that can run gets it. Readers that follow each other are admitted together.
func (t *Turnstile) admit() {
	for t.turn.free() && len(t.queue) > 0 {
		i := t.pick()
		if i < 0 {
			return
		}

		w := t.queue[i]
		share := w.shared && !t.cold
		if !share && !t.vacant() {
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
			t.enter(w.call, w.by)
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
		if !t.fits(w.by) {
			continue
		}

		if w.by.IsPlain() {
			if pick < 0 {
				return i
			}
			continue
		}

		if pick < 0 || w.by.before(t.queue[pick].by) {
			pick = i
		}
	}

	return pick
}

// push adds a waiter. Those that have left have made room at the beginning, which is used again.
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

// Shrink releases what an idle turnstile keeps for waiters, and says whether there was anything.
func (t *Turnstile) Shrink() bool {
	if cap(t.buffer)+cap(t.lockQueue)+cap(t.out) == 0 || !t.Idle() || len(t.lockQueue) > 0 {
		return false
	}

	t.queue = nil
	t.buffer = nil
	t.lockQueue = nil
	t.out = nil

	return true
}

// unqueue removes the waiter at pick. If its block has overtaken other blocks that could run, each of those moves back to
// the position of the next. So the position that disappears is the first block's, and plain calls come nearer to the front.
func (t *Turnstile) unqueue(pick int) {
	w := t.queue[pick]
	if !w.by.IsPlain() {
		for i := pick - 1; i >= 0; i-- {
			if !t.queue[i].by.IsPlain() && t.fits(t.queue[i].by) {
				t.queue[pick], t.queue[i] = t.queue[i], t.queue[pick]
				pick = i
			}
		}
	}

	copy(t.queue[1:pick+1], t.queue[:pick]) // most often there is nobody before
	t.queue[0] = waiter{}
	t.queue = t.queue[1:]
}

// woundForWaiters wounds a holder that an older block waits for, once.
func (t *Turnstile) woundForWaiters() []Signal {
	if (t.lock.IsPlain() || t.lockWounded) && (t.turn.holder.IsPlain() || t.turn.wounded) {
		return t.out // nobody is left to wound, however long the queue is
	}

	for i := range t.queue {
		t.woundFor(t.queue[i].by, true)
	}

	for i := range t.lockQueue {
		t.woundFor(t.lockQueue[i].by, false)
	}

	return t.out
}

// woundFor wounds the holders of the lock and of the turn, if by is older and waits for them. needsTurn is false for a call
// that has the turn already. An attempt that holds both gets one signal.
func (t *Turnstile) woundFor(by Holder, needsTurn bool) {
	if by.IsPlain() || by.Need == AwaitsTurn {
		return
	}

	woundsLock := by.Need == NeedsLock && !t.lock.IsPlain() && by.before(t.lock)
	woundsTurn := needsTurn && !t.blindToTurns.On() && !t.turn.free() && !t.turn.holder.IsPlain() && by.before(t.turn.holder)

	// A block that reads a cut has the turn without needing the lock. Wounding it is of use only if by could then run.
	woundsTurn = woundsTurn && (t.turn.holder.Need == NeedsLock || t.fits(by))
	same := t.lock.Attempt == t.turn.holder.Attempt
	if woundsLock && !t.lockWounded {
		t.lockWounded = true
		if !(same && t.turn.wounded) {
			t.emit(Signal{Kind: Wound, Attempt: t.lock.Attempt})
		}
	}

	if woundsTurn && !t.turn.wounded {
		t.turn.wounded = true
		if !(same && t.lockWounded) {
			t.emit(Signal{Kind: Wound, Attempt: t.turn.holder.Attempt})
		}
	}
}

// refuse turns away all waiters of holders that match.
func (t *Turnstile) refuse(match func(Holder) bool) {
	rest := t.queue[:0]
	for _, w := range t.queue {
		switch {
		case !match(w.by):
			rest = append(rest, w)
		default:
			t.emit(Signal{Kind: Refuse, Call: w.call})
		}
	}

	clear(t.queue[len(rest):])
	t.queue = rest
	in := t.lockQueue[:0]
	for _, w := range t.lockQueue {
		if match(w.by) {
			t.emit(Signal{Kind: Refuse, Call: w.call})
		} else {
			in = append(in, w)
		}
	}

	t.lockQueue = in
}

// dropQueued forgets a call that waits for the turn. A yielded turn may have several calls, and stays queued until the last
// has left. Once the call that yielded it has left, it waits as a plain one.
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

			if w.call == call { // the others still need the turn back
				w.by = Holder{}
			}
		}

		rest = append(rest, w)
	}

	clear(t.queue[len(rest):])
	t.queue = rest
}

// dropLockWaiter forgets a call that waits for the lock.
func (t *Turnstile) dropLockWaiter(call CallID) {
	t.lockQueue = slices.DeleteFunc(t.lockQueue, func(w lockWaiter) bool { return w.call == call })
}

func (t *Turnstile) end(a Attempt) { t.ended.add(a) }

func (t *Turnstile) isEnded(a Attempt) bool { return t.ended.has(a) }

// supersede notes that the attempts before by's are over. Those that wait are refused: an earlier one
// must not wait for a later one, because they may differ in age when their ID was taken over. What one
// holds stays its own until its Release, and can be wounded.
func (t *Turnstile) supersede(by Holder) {
	before := by.Attempt
	if before.N < 2 {
		return
	}

	before.N--
	if t.isEnded(before) {
		return
	}

	t.end(before)
	t.refuse(func(o Holder) bool { return o.Attempt.ID == before.ID && o.Attempt.N <= before.N })
}
