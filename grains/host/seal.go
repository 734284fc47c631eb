package host

import (
	"context"
	"errors"
	"sync"
	"time"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file ends activations because their slots leave this silo. For an orderly move, the silo seals the slots and calls
// Seal, and gives each slot away when Seal reports it as drained. Each activation is stopped on a goroutine of its own, and
// is fenced if its turns take too long. Drop is for a silo that has lost all its slots already.

const (
	// drainedTogether is how long rows that are drained wait for others, to be reported with them.
	drainedTogether = 10 * time.Millisecond
	// handoverTime is how long the grains of one seal have, all together, to hand their memory over.
	handoverTime = 5 * time.Second
	// returnTime is how long a turn that was cut off may take to return, before its activation is dropped.
	returnTime = 250 * time.Millisecond
)

// sealID names the seal under which a grain's memory or queue was sent. A token is not enough: when pools are split or merged, the holder
// forgets its seals, and may serve the slot again under the same token.
type sealID struct {
	pool       uint64 `pb:"1"` // of the slot
	membership uint64 `pb:"2"` // the number of one in which the slot was sealed in that pool
}

// holdsIn reports whether the seal still holds in a membership, as far as that can tell. row is that of the slot.
func (s sealID) holdsIn(t *view.Table, row view.Row) bool {
	return t.Number <= s.membership || row.Pool == s.pool
}

// Seal ends the activations in these rows of the slot table. Waiting calls are refused, and their callers try again.
// Running turns go on to their end, or are lost after Config.FinishWithin. Each grain hands its memory to the row's
// target, and is deactivated.
//
// Seal returns at once. It calls drained with the rows that have no activation left, beginning with those that had
// none. These calls come one at a time, on another goroutine. Each row is reported once, unless the host stops
// meanwhile, and does not wait for other rows to drain.
//
// The standing in which these rows are sealed must have been published before: a turn that begins after that is
// refused, and one that began before is seen here.
func (h *Host) Seal(rows []view.Row, drained func([]view.Row)) { h.SealWithin(rows, nil, drained) }

// SealWithin is Seal for rows that have wound down (see [Host.WindDown]). The work that was awaited there is cut off when
// graceOver is closed.
func (h *Host) SealWithin(rows []view.Row, graceOver <-chan struct{}, drained func([]view.Row)) {
	h.sealing.TryGo(func() { h.seal(rows, graceOver, drained) })
}

func (h *Host) seal(rows []view.Row, graceOver <-chan struct{}, drained func([]view.Row)) {
	var stopping sync.WaitGroup
	defer stopping.Wait()

	mutations.Pause("slots/sealed")
	membership := h.Standing().Table()
	index := membership.IndexRows(rows)
	h.ordered.interrupt(index)
	h.closing.remove(rows)
	in, cancel := context.WithTimeout(h.life, handoverTime)
	defer cancel()

	left := make([]int, len(rows)) // activations, by row
	all := h.table.all()
	ended := make(chan int, len(all)) // indexes of rows; with room for all, so that no sender waits
	ends := 0
	why := string(reasonToMove(h.Standing().Table(), h.Self))
	for _, a := range all {
		i, ok := index.Find(a.id().Kind(), int(a.slot))
		if !ok || a.isWorker() {
			continue
		}

		if h.faults.drainAtOnce.On() {
			h.stopInBackground(a, why)
			continue
		}

		left[i]++
		ends++

		stopping.Go(func() {
			seal := sealID{pool: rows[i].Pool, membership: membership.Number}
			h.finishOrDrop(&stopping, a, graceOver, ending{why: why, moves: true, to: rows[i].Target.ID, token: rows[i].Token, seal: seal, in: in})
			ended <- i
		})
	}

	var empty []view.Row
	for i, n := range left {
		if n == 0 {
			empty = append(empty, rows[i])
		}
	}

	for {
		if h.life.Err() != nil { // what is left may still run
			return
		}

		if len(empty) > 0 {
			h.ordered.handOver(empty)
			mutations.Pause("slots/drained")
			drained(empty)
		}

		if ends == 0 {
			return
		}

		empty = nil
		together := (<-chan time.Time)(nil) // nil until there is something to report
		for waiting := true; waiting && ends > 0; {
			select {
			case i := <-ended:
				ends--
				left[i]--
				if left[i] == 0 {
					empty = append(empty, rows[i])
					if together == nil {
						together = time.After(drainedTogether)
					}
				}
			case <-together:
				waiting = false
			}
		}
	}
}

// reasonToMove returns why a silo gives grains away.
func reasonToMove(t *view.Table, self view.SiloID) wire.DeactivationReason {
	if m, ok := t.Member(self); ok && m.State == view.Leaving {
		return wire.DeactivatedShutdown
	}

	return wire.DeactivatedMoved
}

var errTurnTooLong = errors.New("its slot moves to another silo, which has waited for the turn to end for long enough")

// finishOrDrop stops an activation, and drops it if its turns do not end in time. Whatever they do from then on has no
// effect, so the slot may be given away.
func (h *Host) finishOrDrop(stopping *sync.WaitGroup, a *activation, graceOver <-chan struct{}, e ending) {
	finished := make(chan struct{})
	stopping.Go(func() { // if a turn never ends, this lasts until the host stops
		h.finish(a, e)
		close(finished)
	})

	began := time.Now()
	if a.awaitFinish(finished, graceOver) {
		return
	}

	h.Logger.Warn("a turn keeps its grain from moving: it has no effect any more, and its caller is told that the outcome is unknown",
		"grain", a.id().String(), "after", time.Since(began))
	mutations.Probe("slots/turn-outlasts-move")
	a.drop(errTurnTooLong)
}

// awaitFinish waits until finished is closed, and returns false if the activation has to be dropped before. It cuts off the
// work that has had its time when graceOver is closed, and all unattended work when the silo must stop.
func (a *activation) awaitFinish(finished, graceOver <-chan struct{}) bool {
	timer := time.NewTimer(a.host.FinishWithin)
	defer timer.Stop()

	mustStop := a.host.CutOff
	var returned <-chan time.Time // nil until a turn is cut off
	for {
		var match func(*turn) bool
		select {
		case <-finished:
			return true
		case <-timer.C:
			return false
		case <-returned:
			if len(a.gate.turnsWhere(func(t *turn) bool { return t.isLost() != nil })) > 0 {
				return false
			}
			continue
		case <-graceOver:
			graceOver = nil
			match = (*turn).isOverdue
		case <-mustStop:
			mustStop = nil
			match = func(t *turn) bool { return t.isUnattended() || t.isIterator() }
		}

		if a.gate.cutOff(match) {
			a.host.Logger.Warn("work was cancelled because its grain moves and its grace period is over", "grain", a.id().String())
			returned = time.After(returnTime)
		}
	}
}

// finish stops an activation until the end of the host's life.
func (h *Host) finish(a *activation, e ending) {
	if err := a.stop(h.life, e); err != nil {
		h.Logger.Warn("deactivation", "grain", a.id().String(), "error", err)
	}
}

var errDropped = errors.New("this incarnation of the silo was removed from the cluster")

// Drop ends all activations at once, without OnDeactivate, because other silos serve their grains: the
// contexts of their turns are cancelled, and their callers are told that the outcome is unknown. The silo
// has published a standing without them before.
func (h *Host) Drop() {
	for _, a := range h.table.all() {
		mutations.Probe("slots/activation-dropped")
		a.drop(errDropped)
	}
}
