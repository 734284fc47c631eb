package commit

import (
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device may hand in changes of a variable that has been deleted, and whose key must not be stored again. Hide replaces
// such names by hashes. The gateway calls it before it appends a HandIn, and the ledger calls it again, because that silo
// may have been behind. Reveal puts the names back into the answer.

// deletedKind is the kind of the names that stand for deleted variables.
const deletedKind = "martinelli.deleted"

// shortName is the start of a hidden name. Tombstones count under it, because a page has no SHA-256 to make the rest.
func shortName(variable wire.ID) wire.ID {
	return wire.NewID(deletedKind, strconv.FormatUint(Sequence{Variable: variable}.hash(), 16))
}

// Hidden maps the hashed names in a hand-in back to the deleted variables.
type Hidden map[wire.ID]wire.ID

// Hide refuses the changes of deleted variables, with the rest of their groups, and replaces their names by hashes. The ledger
// counts them under these. So devices get the usual answers, and neither the log nor a receipt names such a variable.
func (h *HandIn) Hide(deleted func(wire.ID) bool) Hidden {
	isDeleted := func(c Change) bool { return deleted(c.Variable) }
	if !slices.ContainsFunc(h.Changes, isDeleted) {
		return nil
	}

	hidden := Hidden{}
	h.Changes = slices.Clone(h.Changes)
	var refused []Change
	for unit := range Units(h.Changes) {
		for i := range unit {
			if c := &unit[i]; isDeleted(*c) {
				name := hiddenName(c.Variable)
				hidden[name] = c.Variable
				c.Variable = name
				refused = unit
			}
		}

		// refused is now the whole unit, or empty. Each operation and reason goes, because it may contain the deleted key.
		for ; len(refused) > 0; refused = refused[1:] {
			if c := &refused[0]; c.Refusal == CauseDenied {
				c.Op, c.Reason = nil, wire.ErrDenied.Error()
			} else {
				c.Op, c.Refusal, c.Reason = nil, CauseInvalid, wire.ErrDeleted.Error()
			}
		}
	}

	return hidden
}

// Reveal puts the names back into the answer.
func (h Hidden) Reveal(answer *Handed) {
	for i := range answer.Sequences {
		if name, is := h[answer.Sequences[i].Variable]; is {
			answer.Sequences[i].Variable = name
		}
	}
}
