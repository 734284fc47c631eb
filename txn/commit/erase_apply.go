//go:build !martinelli_page

package commit

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file applies Erase, with the ledger's lock held. Commands reach it through regions.erase, which first logs the deletion of
// a global variable for the other regions. regions.join calls it for deletions that come from other regions.

// HiddenPlace returns the key under which the ledger keeps the slot that an erased grain had chosen. The key is a hash, and does
// not contain the grain's name. The choice must not be forgotten: a silo whose replica is lagging would serve the grain in the
// old slot, while another silo serves it in a new one.
func HiddenPlace(grain wire.ID) StateKey {
	sum := sha256.Sum256(wire.AppendText(wire.AppendText(nil, grain.Kind()), grain.Key()))
	return StateKey{Grain: wire.NewID("martinelli.places", hex.EncodeToString(sum[:16])), State: wire.PlaceState}
}

// apply makes each part drop the data that the command names.
func (e *eraser) apply(c Erase) Result {
	if c.Variable {
		e.deleteVariable(c.Grain)
	}

	e.records.move(StateKey{Grain: c.Grain, State: wire.PlaceState}, HiddenPlace(c.Grain))
	if c.Replies {
		e.outcomes.dropAllReplies()
	}

	if c.Reasons {
		next := e.devices.dropReasons(c.From)
		return Result{Code: Done, Reply: []byte(next), HasReply: next != ""}
	}

	return Result{Code: Done}
}

// deleteVariable removes the name and the deltas of a variable from the ledger.
func (e *eraser) deleteVariable(v wire.ID) {
	e.variables.announceRemoval(v) // even if it is already deleted: a process may have missed the first announcement
	if e.deleted.at(v) != 0 {
		return
	}

	e.deleted.add(v.Kind(), TagOf(v), e.progress.pos)
	e.variables.remove(v)
	e.taps.remove(v)
	e.devices.redactReceipts(v.Kind(), TagOf(v))
}

// deleteUnnamed deletes a global variable for which another region has sent only the tag. This ledger has never had a delta of
// that variable.
func (e *eraser) deleteUnnamed(kind string, tag Tag) {
	e.variables.announceRemoval(tag.In(kind).stateKey(deletedKind).Grain)
	e.deleted.add(kind, tag.In(kind), e.progress.pos)
	e.devices.redactReceipts(kind, tag)
}
