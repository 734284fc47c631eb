package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// HighestLevel returns the highest level at which a read of a variable can be expected to succeed now. That is Majority while
// a silo is down that the level All needs: a replica, or an earlier one that may still have writes. Otherwise it is All.
// A write that has reached only such a silo cannot be seen.
func (h *Host) HighestLevel(id wire.ID) wire.Level {
	at, k := h.placement.Load(), h.cfg.Kinds[id.Kind()].Variable()
	if at.view == nil || k == nil {
		return wire.All
	}
	for _, m := range at.view.Members {
		if m.Alive() {
			continue
		}
		wasReplica := func(e epoch) bool { return isReplica(e.last, k, id, m.ID) }
		if isReplica(at.view, k, id, m.ID) || h.cfg.hasData(m) && (!at.history.complete || slices.ContainsFunc(at.history.epochs, wasReplica)) {
			return wire.Majority
		}
	}
	return wire.All
}
