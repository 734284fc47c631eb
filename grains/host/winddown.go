package host

import (
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the step before a seal (view.WindDown). The silo waits for the long work in a slot that is to move, while the
// slot's grains still serve calls. Long work is background work, the calls that it makes, ticks of timers, and iterators.
//
// Only the turns that are under way at the beginning are awaited. They must not be replaced by others that take as long. So
// background work is refused in the slot, a timer skips its ticks if the last was slow, and a grain whose iterator was at work
// serves no more iterators.

// WindDown tells the long work in these rows that its grain is about to move: a wait in grains.Receive ends, and so does an
// iterator at its next element. The result returns the slots in which some of that work is still under way. It is for one
// goroutine at a time.
//
// The standing in which these rows wind down must have been published before: background work that begins after that is
// refused, and work that began before is seen here.
func (h *Host) WindDown(rows []view.Row) (busy func() map[view.Place]bool) {
	index := h.Standing().Table().IndexRows(rows)

	working := map[*activation]view.Place{}
	for _, a := range h.table.all() {
		i, ok := index.Find(a.id().Kind(), int(a.slot))
		if ok && !a.isWorker() && a.gate.windDown() {
			working[a] = rows[i].Place
		}
	}

	addQueued := h.ordered.backlog(rows, index)

	return func() map[view.Place]bool {
		places := map[view.Place]bool{}
		addQueued(places)
		for a, place := range working {
			if len(a.gate.turnsWhere((*turn).keepsSlotOpen)) == 0 {
				delete(working, a)
				continue
			}
			places[place] = true
		}

		return places
	}
}

// windDown marks the turns with long work, and tells them that the grain is about to move. It reports whether there are any.
func (g *gate) windDown() bool {
	g.lock()
	if g.startup != nil { // the seal cuts it short, and its first call is refused if that is background work
		g.unlock()
		return false
	}

	var found bool
	var streams *wire.Streams
	for _, t := range g.turns {
		switch {
		case t.isUnattended():
			g.endSignals().notify(t)
		case t.isIterator() && t.state&givenUp == 0: // one that waits in grains.Receive ends with the seal
			g.endSignals().refusesIterators = true
			streams = g.streams
		default:
			continue
		}

		t.marks.set(awaited)
		found = true
	}
	g.unlock()

	if streams != nil {
		streams.Leave()
	}

	return found
}

// isUnattended reports whether a turn serves background work, a call that such work has made, or the tick of a timer.
func (t *turn) isUnattended() bool {
	if t.traits&(inBackground|housekeeping) != 0 {
		return true
	}

	return !t.isHook() && !t.isIterator() && wire.CauseOf(t.Context) != nil
}

// isIterator reports whether a turn runs the method of an iterator.
func (t *turn) isIterator() bool { return t.method != nil && t.method.Info().Traits.Stream }

// keepsSlotOpen reports whether the seal still waits for a turn. The gate is locked.
func (t *turn) keepsSlotOpen() bool {
	return t.marks.has(awaited) && !(t.isIterator() && t.state&givenUp != 0)
}

// isOverdue reports whether a turn has no time left when the grace period of its slot is over. Calls that began later have
// their own.
func (t *turn) isOverdue() bool { return t.marks.has(awaited) || t.traits&inBackground != 0 }

// turnsWhere returns the turns that are under way and match. It calls match with the gate locked.
func (g *gate) turnsWhere(match func(*turn) bool) []*turn {
	g.lock()
	defer g.unlock()

	return slices.DeleteFunc(slices.Clone(g.turns), func(t *turn) bool { return !match(t) })
}

// leaveSignal returns a channel that is closed when a turn should stop waiting, because its grain leaves. t may be nil. The
// caller calls done after its wait.
func (g *gate) leaveSignal(t *turn) (leaves <-chan struct{}, done func()) {
	g.lock()
	defer g.unlock()

	signals := g.endSignals()
	if t == nil || g.phase != serving || !t.isUnattended() {
		return signals.refusing, func() {}
	}

	signal := make(chan struct{})
	if t.marks.has(awaited) {
		close(signal)
		return signal, func() {}
	}

	if signals.waits == nil {
		signals.waits = map[chan struct{}]*turn{}
	}
	signals.waits[signal] = t

	return signal, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(signals.waits, signal)
	}
}

// notify closes the channels that leaveSignal has returned for a turn, or for all turns if t is nil. The gate is locked.
func (s *endSignals) notify(t *turn) {
	for signal, waiting := range s.waits {
		if t == nil || waiting == t {
			close(signal)
			delete(s.waits, signal)
		}
	}
}

// refuseLongWork returns why a call that has the turn must not run, because it would keep a slot that winds down from moving.
func (a *activation) refuseLongWork(r *request) error {
	if a.isWorker() {
		return nil
	}
	if r.background != nil {
		return a.host.Standing().BeginBackground(a.grant())
	}

	a.gate.mu.Lock()
	defer a.gate.mu.Unlock()

	if a.gate.signals != nil && a.gate.signals.refusesIterators {
		return errEnded
	}

	return nil
}

var errGraceOver = errors.New("its slot moves to another silo, and the grace period of its work is over")

// cutOff fences the turns that match, and reports whether there were any. The grain's other turns go on.
func (g *gate) cutOff(match func(*turn) bool) bool {
	turns := g.turnsWhere(match)
	for _, t := range turns {
		_ = t.lose(errGraceOver)
	}

	return len(turns) > 0
}
