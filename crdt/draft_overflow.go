package crdt

import (
	"errors"
	"math"
)

// This file handles amounts that do not fit into a counter's row. That can happen at two points: when the amounts of one draft (a
// delta without a replica id yet) add up (ErrOverflow), and when Effect adds the draft's row to the replica's (Clipped).

// ErrOverflow means that the running sum of a draft's amounts has exceeded the capacity of a counter's row. The mutator that
// causes the overflow returns a delta that [CheckDraft] and [Effect] refuse with this error. The counter's value is then
// meaningless, so a [BoundedCounter] returns this error in place of *NoRights.
var ErrOverflow = errors.New("crdt: the amounts of one change add up to more than a counter holds: use smaller amounts")

// overflowActor marks a draft that has overflowed, because mutators return no error. The mutator returns a row of this actor
// instead of the amount. Joins and compositions carry that row like any other, so [CheckDraft] finds it.
const overflowActor = BlockActor - 1

// explainOverflow returns ErrOverflow in place of the *ForeignChange that a row of overflowActor causes.
func explainOverflow(err error) error {
	if foreign, ok := errors.AsType[*ForeignChange](err); ok && foreign.Actor == overflowActor {
		return ErrOverflow
	}
	return err
}

// Replay makes an [Effect] with m accept and refuse drafts as silos did in format 5 (see docs/formats.md), which had no
// [ErrOverflow]. Silos use it, because a ledger's log must have the same result in every release.
func (m *Minter) Replay() { m.options.replay = true }

// overflows reports whether the row belongs to a draft, and adding the amounts would overflow it.
func (row CounterRow) overflows(actor Actor, amounts CounterRow) bool {
	return actor == draftActor && (amounts.P > math.MaxUint64-row.P || amounts.N > math.MaxUint64-row.N)
}

// Clipped reports whether an [Effect] with m has saturated a counter's row, and has dropped the rest of an amount. Silos use it
// to refuse the write.
func (m *Minter) Clipped() bool { return m.clipped }

// add returns the saturating sum of a counter's number and an amount, and records whether it was clipped.
func (m *Minter) add(number, amount uint64) uint64 {
	sum := addSaturated(number, amount)
	m.clipped = m.clipped || sum-number != amount
	return sum
}
