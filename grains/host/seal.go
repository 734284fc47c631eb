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

// This file ends activations because their slots leave this silo. For a graceful move, the silo seals the slots, so that no new
// turn begins there. It then calls Seal, and gives each slot away when Seal reports it as drained, which means that it has no
// activation left. Each activation is stopped on a goroutine of its own, and is fenced if its turns take too long. Drop is for a
// silo that has lost all its slots already.

const (
	// drainBatchDelay is how long drained slots wait for other slots, so that they are reported in one batch.
	drainBatchDelay = 10 * time.Millisecond
	// handoverTimeout is how long the grains of one seal have, all together, to hand their in-memory state over.
	handoverTimeout = 5 * time.Second
	// returnTimeout is how long a turn that was fenced may take to return, before its activation is killed.
	returnTimeout = 250 * time.Millisecond
)

// sealID identifies the seal under which a grain's in-memory state or its queue of ordered calls was sent. A fencing token is not
// enough: when pools (sets of kinds that the same silos host) are split or merged, the holder forgets its seals, and may serve the
// slot again under the same token.
type sealID struct {
	pool       uint64 `pb:"1"` // the slot's pool
	membership uint64 `pb:"2"` // the number of a membership in which the slot was sealed in that pool
}

// isValidIn reports whether the seal is still valid in a membership, as far as that membership can show. row is the slot's row.
func (s sealID) isValidIn(t *view.Table, row view.Row) bool {
	return t.Number <= s.membership || row.Pool == s.pool
}

// Seal ends the activations in the given slots, each of which is a row of the membership. Waiting calls are refused, and their
// callers retry. Running turns run to completion, or are fenced after Config.FinishWithin. Each grain hands its in-memory state
// to the row's target (the slot's next holder), and is deactivated.
//
// Seal returns immediately. It calls drained with the rows that have no activation left, beginning with the rows that had none.
// These calls come one at a time, on another goroutine. Each row is reported once, unless the host stops meanwhile, and does not
// wait for other rows to drain.
//
// The lease state (view.Standing) in which these rows are sealed must have been published before: a turn that begins after that is
// refused, and one that began before is seen here.
func (h *Host) Seal(rows []view.Row, drained func([]view.Row)) { h.SealWithin(rows, nil, drained) }

// SealWithin is Seal for rows that were passed to [Host.WindDown]. The long-running work that the silo has been waiting for since
// then is cancelled when graceOver is closed.
func (h *Host) SealWithin(rows []view.Row, graceOver <-chan struct{}, drained func([]view.Row)) {
	h.sealTasks.TryGo(func() { h.seal(rows, graceOver, drained) })
}

func (h *Host) seal(rows []view.Row, graceOver <-chan struct{}, drained func([]view.Row)) {
	var stopping sync.WaitGroup
	defer stopping.Wait()

	mutations.Pause("slots/sealed") // the simulator may inject a delay here
	membership := h.Standing().Table()
	index := membership.IndexRows(rows)
	h.ordered.interrupt(index)
	h.closing.remove(rows)
	handoverCtx, cancel := context.WithTimeout(h.lifeCtx, handoverTimeout)
	defer cancel()

	remaining := make([]int, len(rows)) // the number of activations left, by row
	activations := h.table.all()
	ended := make(chan int, len(activations)) // indexes of rows; it can buffer all of them, so that no sender blocks
	pending := 0
	reason := string(reasonToMove(h.Standing().Table(), h.Self))
	for _, a := range activations {
		i, ok := index.Find(a.id().Kind(), int(a.slot))
		if !ok || a.isWorker() {
			continue
		}

		if h.faults.drainAtOnce.On() {
			h.stopInBackground(a, reason)
			continue
		}

		remaining[i]++
		pending++

		stopping.Go(func() {
			seal := sealID{pool: rows[i].Pool, membership: membership.Number}
			h.finishOrKill(&stopping, a, graceOver, stopOptions{
				reason:      reason,
				moves:       true,
				dest:        rows[i].Target.ID,
				token:       rows[i].Token,
				seal:        seal,
				handoverCtx: handoverCtx,
			})
			ended <- i
		})
	}

	var drainedRows []view.Row
	for i, n := range remaining {
		if n == 0 {
			drainedRows = append(drainedRows, rows[i])
		}
	}

	for {
		if h.lifeCtx.Err() != nil { // the remaining activations may still be running
			return
		}

		if len(drainedRows) > 0 {
			h.ordered.handOver(drainedRows)
			mutations.Pause("slots/drained")
			drained(drainedRows)
		}

		if pending == 0 {
			return
		}

		drainedRows = nil
		batchTimer := (<-chan time.Time)(nil) // nil until there is something to report
		for waiting := true; waiting && pending > 0; {
			select {
			case i := <-ended:
				pending--
				remaining[i]--
				if remaining[i] == 0 {
					drainedRows = append(drainedRows, rows[i])
					if batchTimer == nil {
						batchTimer = time.After(drainBatchDelay)
					}
				}
			case <-batchTimer:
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

// finishOrKill stops an activation, and kills it if its turns do not end in time. Whatever they do from then on has no
// effect, so the slot may be given away.
func (h *Host) finishOrKill(stopping *sync.WaitGroup, a *activation, graceOver <-chan struct{}, opts stopOptions) {
	finished := make(chan struct{})
	stopping.Go(func() { // if a turn never ends, this lasts until the host stops
		h.finish(a, opts)
		close(finished)
	})

	start := time.Now()
	if a.awaitFinish(finished, graceOver) {
		return
	}

	h.Logger.Warn("a turn keeps its grain from moving: it has no effect any more, and its caller is told that the outcome is unknown",
		"grain", a.id().String(), "after", time.Since(start))
	mutations.Probe("slots/turn-outlasts-move")
	a.kill(errTurnTooLong)
}

// awaitFinish waits until finished is closed, and returns false if the activation has to be killed before that. When graceOver
// is closed, it fences the work whose grace period is over. When the silo must stop, it fences all background work, timer ticks
// and iterators.
func (a *activation) awaitFinish(finished, graceOver <-chan struct{}) bool {
	timer := time.NewTimer(a.host.FinishWithin)
	defer timer.Stop()

	mustStop := a.host.CutOff
	var returnDeadline <-chan time.Time // nil until a turn is fenced
	for {
		var match func(*turn) bool
		select {
		case <-finished:
			return true
		case <-timer.C:
			return false
		case <-returnDeadline:
			if len(a.scheduler.turnsWhere(func(t *turn) bool { return t.fenceError() != nil })) > 0 {
				return false
			}
			continue
		case <-graceOver:
			graceOver = nil
			match = (*turn).isOverdue
		case <-mustStop:
			mustStop = nil
			match = func(t *turn) bool { return t.isBackgroundOrTimer() || t.isIterator() }
		}

		if a.scheduler.fenceMatching(match) {
			a.host.Logger.Warn("work was cancelled because its grain moves and its grace period is over", "grain", a.id().String())
			returnDeadline = time.After(returnTimeout)
		}
	}
}

// finish stops an activation, and waits for it until the host's lifeCtx ends.
func (h *Host) finish(a *activation, opts stopOptions) {
	if err := a.stop(h.lifeCtx, opts); err != nil {
		h.Logger.Warn("deactivation", "grain", a.id().String(), "error", err)
	}
}

var errKilled = errors.New("this incarnation of the silo was removed from the cluster")

// Drop kills all activations at once, without OnDeactivate, because other silos serve their grains. The contexts of their turns
// are cancelled, and their callers are told that the outcome is unknown. The silo must already have published a lease state
// without their slots.
func (h *Host) Drop() {
	for _, a := range h.table.all() {
		mutations.Probe("slots/activation-dropped")
		a.kill(errKilled)
	}
}
