package commit

import (
	"bytes"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An orphan is an edit of a collaborative text or list that builds on an edit which has failed. It would never become visible, so
// effectOf refuses it.
//
// Before a push is appended, a replica of the variable checks its edits, and admits an edit that builds on an earlier change in
// the same push. Only the ledger knows whether the earlier change takes effect: it may have been refused before, with the answer
// getting lost. A change of a forgotten device incarnation counts as failed too, because it may never be applied. So devices wait
// for the answer to such a change before they push edits of other incarnations that build on it.

// failures tracks the changes of one variable that were admitted but had no effect.
type failures struct {
	unparsed [][]byte     // their operations, kept until isOrphan needs them
	inserted crdt.Context // the ids that the operations parsed so far would have inserted
}

// noteFailures records the changes of a unit (a group, or an ungrouped change) that had no effect. It is called after each unit
// is processed.
func (h *pendingPush) noteFailures(changes []Change) {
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
		f.unparsed = append(f.unparsed, c.Op)
	}
}

func (h *pendingPush) tookEffect(c *Change) bool {
	a := h.answers[c.Sequence()]
	if a == nil || a.Stop != 0 || !a.Receipt.hasProcessed(c) {
		return false
	}

	_, refused := a.Receipt.Refused(c.Number)
	return !refused
}

// isOrphan reports whether a change builds on a change that has failed in this push. footprints describes the change's edits of
// texts and lists, each with the ids that it inserts (Made), and the ids that it follows, deletes or moves. The operations of
// failed changes are run here, when first needed, only to learn their ids. Their deltas are discarded.
func (h *pendingPush) isOrphan(variable wire.ID, footprints []crdt.Footprint) bool {
	f := h.failed[variable]
	if f == nil || len(footprints) == 0 {
		return false
	}

	for _, op := range f.unparsed {
		var n crdt.Naming
		writerState := h.variables.writerStateOf(variable)
		_, _, _ = h.config.EffectAs(variable, writerState, bytes.Clone(op), &n) // whatever it found before an error counts too

		for _, s := range n.Found.Sequences {
			f.inserted.Join(&s.Made)
		}
	}

	f.unparsed = nil
	for _, s := range footprints {
		if s.BuildsOn(&f.inserted) {
			return true
		}
	}

	return false
}
