package commit

import (
	"bytes"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An orphan is an edit of a text that builds on an edit which has failed. It would never show, so effectOf refuses it.
//
// A replica admits an edit that builds on an earlier change of the same entry. Only the ledger knows whether the earlier
// change takes effect: it may have been refused before, and the answer lost. A change of a forgotten opening counts as
// failed too, because it may never be applied. So devices wait for the answer to such a change before they hand in edits of
// other openings that build on it.

// failures is the changes of one variable that were admitted, and have had no effect.
type failures struct {
	unread   [][]byte     // their operations, until orphaned needs them
	inserted crdt.Context // what the operations that were read would have inserted
}

// noteFailures remembers those changes of a unit that have had no effect. It is called after each unit is taken.
func (h *pendingHandIn) noteFailures(changes []Change) {
	for i := range changes {
		c := &changes[i]
		if len(c.Op) == 0 || h.tookEffect(c) {
			continue
		}

		if h.failed == nil {
			h.failed = map[wire.ID]*failures{}
		}
		if h.failed[c.Variable] == nil {
			h.failed[c.Variable] = &failures{}
		}

		f := h.failed[c.Variable]
		f.unread = append(f.unread, c.Op)
	}
}

func (h *pendingHandIn) tookEffect(c *Change) bool {
	a := h.answers[c.Sequence()]
	if a == nil || a.Stop != 0 || !a.Receipt.has(c) {
		return false
	}

	_, refused := a.Receipt.Refused(c.Number)
	return !refused
}

// orphaned says whether a change builds on one that has failed in this hand-in. found has the change's edits of texts and
// lists, each with the ids that it inserts (Made), and those that it follows, deletes or moves. The operations of failed
// changes are run here, when first needed, only to learn their ids. Their deltas are dropped.
func (h *pendingHandIn) orphaned(variable wire.ID, found []crdt.Footprint) bool {
	f := h.failed[variable]
	if f == nil || len(found) == 0 {
		return false
	}

	for _, op := range f.unread {
		var n crdt.Naming
		own := h.variables.ownOf(variable)
		_, _, _ = h.config.EffectAs(variable, own, bytes.Clone(op), &n) // what it has found until an error counts too

		for _, s := range n.Found.Sequences {
			f.inserted.Join(&s.Made)
		}
	}

	f.unread = nil
	for _, s := range found {
		if s.BuildsOn(&f.inserted) {
			return true
		}
	}

	return false
}
