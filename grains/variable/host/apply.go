package host

import (
	"log/slog"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ledger's goroutine hands the host what atomic blocks and devices did to variables, as deltas. They are durable in the ledger
// already, so nobody waits for the store here.

// Apply hands over deltas that were made elsewhere and are durable there: they are joined, in their
// order, where this silo holds the variable, and then shared as if written here. It returns when they are
// queued; Durable waits for them. Applying a delta again is harmless.
//
// Size does not matter here, since others get the delta from where it was made; if it is too large for a
// message it cannot be repaired, which is logged. A delta that no replica could keep is left out and logged, here as
// everywhere; the others are taken. The error says that nothing is taken any more.
func (h *Host) Apply(deltas []Delta) error { return h.ApplyAt(0, deltas) }

// ApplyAt is Apply of what was done at a position of the ledger; see Applied. One goroutine calls it, in the order of the
// log. It keeps the bytes of the deltas, but not the list.
func (h *Host) ApplyAt(pos uint64, deltas []Delta) error {
	at := h.placement.Load()
	if pos > 0 {
		defer h.unlogged.noteApplied(at, pos, deltas) // after what is omitted
		deltas = deltas[h.unlogged.keep(at, deltas):]
	}
	var entries []*entry
	for _, d := range deltas {
		k := h.cfg.Kinds[d.Variable.Kind()].Variable()
		if k == nil || k.Lattice == nil {
			continue
		}
		holds := at.holds(k, d.Variable)
		if !holds && pos > 0 {
			h.unlogged.omit(pos, d.Variable.Kind())
		}
		if !holds && !h.replays(at) && !at.heldLately(k, d.Variable) {
			continue
		}
		err := CheckID(d.Variable)
		changes := false
		if err == nil {
			changes, err = check(k.Lattice, d.Bytes)
		}
		if err != nil {
			logLeftOut(h.cfg.Logger, d.Variable, err)
			continue
		}
		if changes {
			entries = append(entries, &entry{variable: h.table.make(d.Variable, k.Lattice), delta: d.Bytes, at: at, displaced: !holds,
				fromLedger: pos > 0, noSync: pos > 0 && at.keptEverywhere(k)})
		}
	}
	if len(entries) == 0 {
		return nil
	}
	if pos > 0 {
		entries[len(entries)-1].pos = pos
		h.position.noteQueued(pos)
	}
	for _, e := range entries {
		if err := h.queue.put(e, true); err != nil {
			return err
		}
	}
	return nil
}

// logLeftOut reports a delta of the ledger that cannot be kept.
func logLeftOut(logger *slog.Logger, id wire.ID, err error) {
	logger.Error("variable: what an atomic block did to it cannot be kept, and is left out on all silos", "variable", id.String(), "error", err)
}

// replays says whether the views do not list this incarnation yet. They then come from a membership log that is being
// replayed, and say what this silo kept long ago. Meanwhile all deltas of the ledger are kept, because a power cut may have
// taken them from all replicas. Those that turn out to belong elsewhere are handed over.
func (h *Host) replays(at *placement) bool {
	own, _ := memberOf(at.view, h.cfg.Self)
	return own.Incarnation < h.cfg.Incarnation && !h.cfg.hooks.trustOldViews.On()
}
