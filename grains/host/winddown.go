package host

import (
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file drains the long-running work of slots (view.WindDown), which is the step before a slot is sealed against new turns
// (seal.go). The silo waits for the long-running work in a slot that is about to move, while the slot's grains still serve calls.
// Long-running work consists of background work (reminder ticks, durable calls and events), the calls that it makes, timer ticks,
// and iterators.
//
// The silo waits only for the turns that are in progress at the beginning. They must not be followed by other turns that take as
// long. So background work is refused in the slot, a timer skips its ticks if the last tick was slow, and a grain whose iterator
// was running serves no more iterators.

// WindDown tells the long-running work in the given slots, each of which is a row of the membership, that its grain is about to
// move: a wait in grains.Receive ends, and so does an iterator at its next element. The returned function lists the slots in
// which some of that work is still in progress. It is not safe for concurrent use.
//
// The lease state (view.Standing) in which these rows are draining must have been published before: background work that begins
// after that is refused, and work that began before is seen here.
func (h *Host) WindDown(rows []view.Row) (busy func() map[view.Place]bool) {
	index := h.Standing().Table().IndexRows(rows)

	working := map[*activation]view.Place{}
	for _, a := range h.table.all() {
		i, ok := index.Find(a.id().Kind(), int(a.slot))
		if ok && !a.isWorker() && a.scheduler.markLongWork() {
			working[a] = rows[i].Place
		}
	}

	addQueued := h.ordered.backlog(rows, index)

	return func() map[view.Place]bool {
		busySlots := map[view.Place]bool{}
		addQueued(busySlots)
		for a, place := range working {
			if len(a.scheduler.turnsWhere((*turn).delaysSeal)) == 0 {
				delete(working, a)
				continue
			}
			busySlots[place] = true
		}

		return busySlots
	}
}

// markLongWork marks the turns with long-running work, and tells them that the grain is about to move. It reports whether there are
// any.
func (sched *scheduler) markLongWork() bool {
	sched.lock()
	if sched.startup != nil { // the seal cancels the startup, and its first call is refused if that is background work
		sched.unlock()
		return false
	}

	var found bool
	var streams *wire.Streams
	for _, t := range sched.turns {
		switch {
		case t.isBackgroundOrTimer():
			sched.endSignals().notify(t)
		case t.isIterator() && t.state&yieldedForCall == 0: // an iterator that waits in grains.Receive ends with the seal
			sched.endSignals().refusesIterators = true
			streams = sched.streams
		default:
			continue
		}

		t.flags.set(awaitedByWindDown)
		found = true
	}
	sched.unlock()

	if streams != nil {
		streams.Leave() // ends the iterators that are waiting, or that no call is waiting for
	}

	return found
}

// isBackgroundOrTimer reports whether a turn serves background work, a call that such work has made, or the tick of a timer.
func (t *turn) isBackgroundOrTimer() bool {
	if t.traits&(inBackground|housekeeping) != 0 {
		return true
	}

	return !t.isHook() && !t.isIterator() && wire.CauseOf(t.Context) != nil
}

// isIterator reports whether a turn runs the method of an iterator.
func (t *turn) isIterator() bool { return t.method != nil && t.method.Info().Traits.Stream }

// delaysSeal reports whether the seal still waits for a turn. The scheduler is locked.
func (t *turn) delaysSeal() bool {
	return t.flags.has(awaitedByWindDown) && !(t.isIterator() && t.state&yieldedForCall != 0)
}

// isOverdue reports whether a turn must be cancelled when the grace period of its slot is over. Calls that began later have their
// own time limit.
func (t *turn) isOverdue() bool { return t.flags.has(awaitedByWindDown) || t.traits&inBackground != 0 }

// turnsWhere returns the turns that are in progress and match. It calls match with the scheduler locked.
func (sched *scheduler) turnsWhere(match func(*turn) bool) []*turn {
	sched.lock()
	defer sched.unlock()

	return slices.DeleteFunc(slices.Clone(sched.turns), func(t *turn) bool { return !match(t) })
}

// leaveSignal returns a channel that is closed when a turn should stop waiting, because its grain leaves. t may be nil. The
// caller calls done after its wait.
func (sched *scheduler) leaveSignal(t *turn) (leaving <-chan struct{}, done func()) {
	sched.lock()
	defer sched.unlock()

	signals := sched.endSignals()
	if t == nil || sched.phase != serving || !t.isBackgroundOrTimer() {
		return signals.refusing, func() {}
	}

	signal := make(chan struct{})
	if t.flags.has(awaitedByWindDown) {
		close(signal)
		return signal, func() {}
	}

	if signals.waits == nil {
		signals.waits = map[chan struct{}]*turn{}
	}
	signals.waits[signal] = t

	return signal, func() {
		sched.mu.Lock()
		defer sched.mu.Unlock()
		delete(signals.waits, signal)
	}
}

// notify closes the channels that leaveSignal has returned for a turn, or for all turns if t is nil. The scheduler is locked.
func (s *endSignals) notify(t *turn) {
	for signal, waiting := range s.waits {
		if t == nil || waiting == t {
			close(signal)
			delete(s.waits, signal)
		}
	}
}

// refuseLongWork returns an error if a call that has the turn must not run, because it would keep a draining slot from moving.
func (a *activation) refuseLongWork(r *request) error {
	if a.isWorker() {
		return nil
	}
	if r.background != nil {
		return a.host.Standing().BeginBackground(a.grant())
	}

	a.scheduler.mu.Lock()
	defer a.scheduler.mu.Unlock()

	if a.scheduler.signals != nil && a.scheduler.signals.refusesIterators {
		return errEnded
	}

	return nil
}

var errGraceOver = errors.New("its slot moves to another silo, and the grace period of its work is over")

// fenceMatching fences the turns that match, and reports whether there were any. The grain's other turns continue.
func (sched *scheduler) fenceMatching(match func(*turn) bool) bool {
	turns := sched.turnsWhere(match)
	for _, t := range turns {
		_ = t.fence(errGraceOver)
	}

	return len(turns) > 0
}
