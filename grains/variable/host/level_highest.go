package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// HighestLevel returns the highest level at which a read of a variable can currently be expected to succeed. That is All, unless
// a silo that the level All needs is down: a replica, or an earlier replica that may still have writes. In that case it is
// Majority, and a write that has reached only such a silo is not visible.
func (h *Host) HighestLevel(id wire.ID) wire.Level {
	p := h.placement.Load()
	k := h.cfg.Kinds[id.Kind()].Variable()
	if p.view == nil || k == nil {
		return wire.All
	}

	for _, m := range p.view.Members {
		if m.Alive() {
			continue
		}

		// The history lists the earlier placements (epochs) whose writes this silo may lack: see level_history.go.
		wasReplica := func(e epoch) bool { return isReplica(e.last, k, id, m.ID) }
		if isReplica(p.view, k, id, m.ID) || h.cfg.hasData(m) && (!p.history.complete || slices.ContainsFunc(p.history.epochs, wasReplica)) {
			return wire.Majority
		}
	}

	return wire.All
}
