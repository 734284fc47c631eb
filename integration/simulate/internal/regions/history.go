package regions

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A write is known by its notes, which nobody else writes. So the deltas that a ledger gives to its variables show which writes
// its region has, however they have arrived. Only the checker of tokens relies on the engine's own account of that, its vector,
// to decide whether a token is lost: a token also names entries that have no notes. The final checks merely wait for equal vectors.

// history is what the ledger of one cluster has taken. It includes what came with a backup.
type history struct {
	notes    map[wire.ID]uint64 // the position of the first delta of each
	arriving []*write           // some of their notes have come while the ledger joins a transfer
	writes   []*write           // in the order of their arrival; only appended to
	arrived  map[*write]uint64  // the position of each of those

	// removedUntil has, by name, the position at which a removed region was last linked again, or stillRemoved.
	removedUntil map[string]uint64

	relinkedAt  uint64        // the last position at which any region was linked again
	hadAtRelink commit.Vector // the entries that the ledger had then

	restoredFrom *linked.Backup // may be nil
	joining      joining
	servesSince  time.Time // when the first operation succeeded; zero before
	stage        commit.Staged
}

// stillRemoved is a position after all others.
const stillRemoved = math.MaxUint64

// beginHistory implements linked.Config.Created.
func (w *world) beginHistory(c *linked.Cluster, from *linked.Backup) {
	others := w.current()

	w.mu.Lock()
	defer w.mu.Unlock()

	h := &history{notes: map[wire.ID]uint64{}, arrived: map[*write]uint64{}, removedUntil: map[string]uint64{}, restoredFrom: from}
	h.joining = w.newJoining(c, others)
	w.histories[c] = h
	w.clusters = append(w.clusters, c)
	if from == nil {
		return
	}

	h.followRemovals(c.Ledger().Region(), c.Ledger().Pos())

	old := w.histories[from.Of]
	h.notes = maps.Clone(old.notes)
	maps.DeleteFunc(h.notes, func(_ wire.ID, pos uint64) bool { return pos > from.Position })

	for _, wr := range slices.Concat(old.writes, old.arriving) {
		if pos, ok := old.arrived[wr]; ok && pos <= from.Position {
			h.add(wr, pos)
		} else if slices.ContainsFunc(wr.notes, h.hasNote) {
			h.arriving = append(h.arriving, wr)
		}
	}
}

func (h *history) add(wr *write, pos uint64) {
	h.writes = append(h.writes, wr)
	h.arrived[wr] = pos
}

func (h *history) has(wr *write) bool { return h.arrived[wr] != 0 }

func (h *history) hasNote(id wire.ID) bool { return h.notes[id] != 0 }

// followRemovals records which regions the ledger has removed or linked again at a position.
func (h *history) followRemovals(region commit.Region, pos uint64) {
	for _, other := range region.Others {
		name := other.ID.Name

		if other.Removed {
			h.removedUntil[name] = stillRemoved
		} else if h.removedUntil[name] == stillRemoved {
			h.removedUntil[name] = pos
			h.relinkedAt = pos
			h.hadAtRelink = region.Has()
		}
	}
}

// hasRemovedSince reports whether the ledger has listed a region as removed at a position, or at any later one.
func (h *history) hasRemovedSince(r *linked.Region, pos uint64) bool {
	return h.removedUntil[r.Name] > pos
}

// hasRelinkedSince reports whether the ledger has linked a removed region again after a position.
func (h *history) hasRelinkedSince(pos uint64) bool {
	return h.relinkedAt > pos
}

// follow implements linked.Config.Committed.
func (w *world) follow(c *linked.Cluster, deltas []commit.Delta) {
	region := c.Ledger().Region()
	pos := c.Ledger().Pos()

	w.mu.Lock()
	defer w.mu.Unlock()

	h := w.histories[c]
	h.followRemovals(region, pos)

	for _, d := range deltas {
		wr := w.writeOf[d.Variable]
		if wr == nil || h.hasNote(d.Variable) {
			continue
		}

		h.notes[d.Variable] = pos
		if !h.has(wr) && !slices.Contains(h.arriving, wr) {
			h.arriving = append(h.arriving, wr)
		}
	}

	if region.Serves() {
		w.checkArrivals(c, h, pos)
	}

	w.followTransfer(c, h, region.Stage)
}

// checkArrivals checks that each write which has become visible is whole, and comes after its causes.
func (w *world) checkArrivals(c *linked.Cluster, h *history, pos uint64) {
	for _, wr := range h.arriving {
		if wr.origin == c {
			wr.causes = slices.Clip(h.writes)
		}
		h.add(wr, pos)
	}

	for _, wr := range h.arriving {
		if wr.refused {
			w.Fail("errors", "%s has %v, whose error said that it had no effect", c.ID, wr)
		}

		for _, id := range wr.notes {
			if !h.hasNote(id) {
				w.Fail("causality", "at entry %d, %s has a part of %v, but not %v", pos, c.ID, wr, id)
			}
		}

		for _, cause := range wr.causes {
			if !cause.isPin && !h.has(cause) {
				w.Fail("causality", "at entry %d, %s has %v without its cause, %v", pos, c.ID, wr, cause)
			}
		}
	}

	h.arriving = nil
}

// followTransfer counts the steps of transfers, and lets faults hit them.
func (w *world) followTransfer(c *linked.Cluster, h *history, stage commit.Staged) {
	before := h.stage
	h.stage = stage

	switch {
	case stage.Whole && !before.Whole:
		w.Count("a transfer of states is complete")
	case stage.Sender != "" && stage.Received() == 1 && before.Received() > 1 && stage.Transfer.Done != commit.Tag{}:
		w.Count("a transfer of states is resumed")
	case stage.Sender != "" && before.Sender != "" && stage.Sender != before.Sender:
		w.Count("another region takes a transfer over")
	}

	if stage.Sender != "" {
		w.disturbTransfer(c.Region, w.Region(stage.Sender), stage.Whole != before.Whole)
	}
}

// mayLackPins reports whether a cluster may have lost pins that its ledger has taken.
func (w *world) mayLackPins(c *linked.Cluster) bool {
	from := w.histories[c].restoredFrom

	return c.Damaged() || from != nil && (len(from.Missing) > 0 || w.mayLackPins(from.Of))
}

// writesOf returns the writes that a cluster has now.
func (w *world) writesOf(c *linked.Cluster) []*write {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clip(w.histories[c].writes)
}
