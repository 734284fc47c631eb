package host

import (
	"log/slog"
	"math"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ledger's goroutine passes the host the deltas that transactions and devices have produced. They are already durable in the
// ledger, so no caller waits for the local store. Position 0 marks deltas that are not from the ledger.
//
// ApplyAt first lets unlogged.deferDeltas take the deltas whose join can be postponed (ledger_unlogged.go), and queues the
// others. It omits the deltas of variables that this silo does not hold, and reports that to the replication state machine (unlogged.omit),
// so that other replicas do not assume that they were applied here. In some cases it keeps such a delta anyway, and hands it over
// later: see keepsForOthers.

// Apply accepts deltas that were created elsewhere and are durable there. The deltas of variables that this silo holds are joined
// in order, and then sent to other replicas as if they had been written here. Apply returns once they are queued. Call Durable to
// wait for the disk. Applying a delta twice is harmless.
//
// A delta may have any size, because the other replicas get it from its origin. If it is too large for a message, replicas cannot
// use it to repair each other, which is logged. A delta that no replica could store is logged and skipped, in the same way on
// every silo, and the other deltas are still applied. An error means that the host no longer accepts any delta.
func (h *Host) Apply(deltas []Delta) error { return h.apply(0, 0, 0, deltas) }

// ApplyAt is like Apply, for the deltas of the ledger entry at pos; see Applied. One goroutine calls it, in log order. It retains
// the bytes of the deltas, but not the slice.
func (h *Host) ApplyAt(pos uint64, deltas []Delta) error { return h.apply(pos, pos, h.Mark(), deltas) }

// ApplyOwed is like [Host.ApplyAt], for the deltas that a snapshot of the ledger still retains for the silos, if that ledger has a
// view marker, which is an entry with the number of a view (see ledger_marks.go). The view markers of the individual deltas are
// unknown, so the silo keeps all of them. They are from the entries between first and pos. Call [Host.ApplyMark] with the snapshot's
// view marker afterwards.
func (h *Host) ApplyOwed(first, pos uint64, deltas []Delta) error {
	return h.apply(first, pos, unknownViewMarker, deltas)
}

// unknownViewMarker is higher than the number of every view.
const unknownViewMarker = math.MaxUint64

// apply implements ApplyAt for the deltas of the entries between first and pos. viewMarker is 0 if the ledger has none.
func (h *Host) apply(first, pos, viewMarker uint64, deltas []Delta) error {
	placement := h.placement.Load()
	if pos > 0 {
		h.Late.note(placement, first, viewMarker, deltas)

		defer h.unlogged.noteApplied(placement, pos, deltas) // deferred so that omissions are recorded first
		deltas = deltas[h.unlogged.deferDeltas(placement, deltas):]
	}

	var entries []*entry
	for _, d := range deltas {
		k := h.cfg.Kinds[d.Variable.Kind()].Variable()
		if k == nil || k.Lattice == nil {
			continue
		}

		holds := placement.holds(k, d.Variable)
		if !holds && pos > 0 {
			h.unlogged.omit(pos, d.Variable.Kind())
		}

		if !holds && !h.cfg.keepsForOthers(placement, viewMarker, k, d.Variable) {
			continue
		}

		err := CheckID(d.Variable)
		hasChanges := false
		if err == nil {
			hasChanges, err = checkDelta(k.Lattice, d.Bytes)
		}

		if err != nil {
			logSkippedDelta(h.cfg.Logger, d.Variable, err)
			continue
		}

		if hasChanges {
			// If all silos keep the variable, the delta needs no fsync of its own, because the ledger delivers it again after a
			// crash.
			entries = append(entries, &entry{variable: h.table.getOrCreate(d.Variable, k.Lattice), delta: d.Bytes, placement: placement, handoverDue: !holds,
				fromLedger: pos > 0, noSync: pos > 0 && placement.isStoredEverywhere(k)})
		}
	}

	if len(entries) == 0 {
		return nil
	}

	if pos > 0 {
		// The variables reflect this position once the committer has joined the last entry.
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

// keepsForOthers reports whether this silo must keep a delta of a variable that it does not hold, because the replicas may never
// apply it. ledger_marks.go describes the rule. Without a view marker, the silo can only guess how far the other silos lag.
func (c *Config) keepsForOthers(current *placement, viewMarker uint64, k *wire.VariableKind, id wire.ID) bool {
	switch {
	case c.isReplaying(current):
		return true
	case faults.Is(faults.Marks):
		return false
	case viewMarker == 0:
		return current.heldRecently(k, id) || current.isStandby(id)
	}

	return current.subEpochs.mustKeep(current.self, current.view.Number, viewMarker, k, id)
}

// logSkippedDelta logs a delta of the ledger that cannot be stored.
func logSkippedDelta(logger *slog.Logger, id wire.ID, err error) {
	logger.Error("variable: a transaction's delta cannot be stored, and is skipped on all silos", "variable", id.String(), "error", err)
}

// isReplaying reports whether the placement's view does not list this incarnation yet. In that case the membership log is being
// replayed, and the view describes a placement from long ago. During the replay all deltas of the ledger are kept, because all
// replicas may have lost them in a power failure. Deltas that turn out to belong elsewhere are handed over.
func (c *Config) isReplaying(p *placement) bool {
	own, _ := memberOf(p.view, c.Self)
	return own.Incarnation < c.Incarnation && !c.hooks.trustOldViews.On()
}
