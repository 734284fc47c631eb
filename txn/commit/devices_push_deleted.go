package commit

import (
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device may push changes of a variable that has been deleted, and whose key must not be stored again. Hide replaces such names
// with hashes. The gateway (the part of a silo that serves devices) calls it before it appends a HandIn, and the ledger calls it
// again, because the gateway's replica may have been lagging. Reveal restores the names in the answer.

// deletedKind is the kind of the names that stand for deleted variables.
const deletedKind = "martinelli.deleted"

// shortName returns the first part of a hashed name. A [Tombstone] keeps its count of processed changes under it, because browser
// builds have no SHA-256 to compute the rest.
func shortName(variable wire.ID) wire.ID {
	return wire.NewID(deletedKind, strconv.FormatUint(Sequence{Variable: variable}.hash(), 16))
}

// Hidden maps the hashed names in a push back to the deleted variables.
type Hidden map[wire.ID]wire.ID

// Hide refuses the changes of deleted variables, together with the rest of their groups, and replaces the variables' names with
// hashes. The ledger records the changes under these hashes. So devices get the usual answers, and neither the log nor a receipt
// names a deleted variable.
func (h *HandIn) Hide(deleted func(wire.ID) bool) Hidden {
	isDeleted := func(c Change) bool { return deleted(c.Variable) }
	if !slices.ContainsFunc(h.Changes, isDeleted) {
		return nil
	}

	originalNames := Hidden{}
	h.Changes = slices.Clone(h.Changes)
	var refused []Change
	for unit := range Units(h.Changes) { // a unit is a group, or one ungrouped change
		for i := range unit {
			if c := &unit[i]; isDeleted(*c) {
				name := hashedName(c.Variable)
				originalNames[name] = c.Variable
				c.Variable = name
				refused = unit
			}
		}

		// refused is now either the whole unit or empty. Every operation and reason is dropped, because it may contain the
		// deleted key.
		for ; len(refused) > 0; refused = refused[1:] {
			if c := &refused[0]; c.Refusal == CauseDenied {
				c.Op, c.Reason = nil, wire.ErrDenied.Error()
			} else {
				c.Op, c.Refusal, c.Reason = nil, CauseInvalid, wire.ErrDeleted.Error()
			}
		}
	}

	return originalNames
}

// Reveal restores the original names in the answer.
func (h Hidden) Reveal(answer *Handed) {
	for i := range answer.Sequences {
		if name, ok := h[answer.Sequences[i].Variable]; ok {
			answer.Sequences[i].Variable = name
		}
	}
}
