package crdt

import (
	"errors"
	"math"
)

// This file handles amounts that do not fit into a counter's row. That can happen twice: when the amounts of one draft add
// up (ErrOverflow), and when Effect adds the draft's row to the replica's (Clipped).

// ErrOverflow says that the running sum of a draft's amounts has passed the end of a counter's row. The mutator
// that passes it returns a delta that [CheckDraft] and [Effect] refuse with this error. Its counter's value means nothing then,
// so a [BoundedCounter] returns this error in place of *NoRights.
var ErrOverflow = errors.New("crdt: the amounts of one change add up to more than a counter holds: use smaller amounts")

// overflowActor marks a draft that has overflowed, because mutators return no error. The mutator returns a row of this actor
// instead of the amount. Joins and compositions carry that row like any other, so [CheckDraft] finds it.
const overflowActor = BlockActor - 1

// explainOverflow returns ErrOverflow in place of the error that the mark causes.
func explainOverflow(err error) error {
	if foreign, ok := errors.AsType[*ForeignChange](err); ok && foreign.Actor == overflowActor {
		return ErrOverflow
	}
	return err
}

// Replay has an [Effect] with m accept and refuse drafts as in format 5, which had no [ErrOverflow]. Silos use
// it, because a ledger's log must have the same result in every release.
func (m *Minter) Replay() { m.rules.replay = true }

// overflows says whether the row is a draft's, and has no room for the amounts.
func (row CounterRow) overflows(of Actor, amounts CounterRow) bool {
	return of == draftActor && (amounts.P > math.MaxUint64-row.P || amounts.N > math.MaxUint64-row.N)
}

// Clipped says that an [Effect] with m has reached the end of a counter's row, and has left out the rest of an amount. Silos use it
// to refuse the write.
func (m *Minter) Clipped() bool { return m.clipped }

// add returns a number of a counter's row after an amount.
func (m *Minter) add(number, amount uint64) uint64 {
	sum := addSaturated(number, amount)
	m.clipped = m.clipped || sum-number != amount
	return sum
}
