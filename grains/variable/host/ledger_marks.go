package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ledger and the membership have separate logs, and a silo may lag in either. If each silo kept only the deltas of variables
// of which its own view makes it a replica, every silo could leave a delta to the others. View markers put both logs into one
// order. A view marker is a ledger entry that holds the number of a view. The view marker of a delta is the last one before it in
// the ledger.
//
// A silo keeps a delta if, in any view from the delta's view marker to its own view, it is a replica of the variable or the first
// active silo in the variable's ranking, which is the order in which silos are chosen as its replicas. If it does not know all of
// those views, it keeps the delta regardless. The first active silo of the marker's view therefore always keeps the delta. That silo
// applies a later view marker before its last handover, and the delta precedes that view marker.

// maxSubEpochs bounds the sub-epochs (see subEpoch) that a placement remembers. A silo whose ledger lags by more sub-epochs keeps all deltas
// until it catches up.
const maxSubEpochs = 16

// subEpoch is a run of consecutive views with the same storage silos (view.Table.Keepers: see doc.go), in the same states. It is immutable.
type subEpoch struct {
	view *view.Table // the first view of the sub-epoch
	// afterGap is set if this silo has not seen the view that precedes the sub-epoch, which may have had any storage silos.
	afterGap bool
	// storageSilos and active count the storage silos, and those of them that are active.
	storageSilos, active int
}

// subEpochs are the latest sub-epochs that this silo has seen, oldest first.
type subEpochs []subEpoch

// with returns the sub-epochs after the view v has replaced the view before. before is nil for the first view.
func (all subEpochs) with(before, v *view.Table) subEpochs {
	afterGap := before == nil || v.Number != before.Number+1
	if !afterGap && sameSubEpoch(before, v) {
		return all
	}

	next := subEpoch{view: v, afterGap: afterGap}
	for _, m := range v.Keepers() {
		next.storageSilos++
		if m.State == view.Active {
			next.active++
		}
	}

	return append(slices.Clone(all[max(0, len(all)+1-maxSubEpochs):]), next)
}

// sameSubEpoch reports whether two views have the same storage silos, in the same states.
func sameSubEpoch(a, b *view.Table) bool {
	sameState := func(x, y view.Member) bool { return x.Run == y.Run && x.State == y.State }

	return a.SameKeepers(b) && slices.EqualFunc(a.Keepers(), b.Keepers(), sameState)
}

// mustKeep reports whether a silo must keep a delta with this view marker. own is the number of the silo's view, in which it is
// not a replica of the variable.
func (all subEpochs) mustKeep(self view.SiloID, own, viewMarker uint64, k *wire.VariableKind, id wire.ID) bool {
	if own < viewMarker {
		return true
	}

	for i, s := range slices.Backward(all) {
		wasReplica := i < len(all)-1 && isReplica(s.view, k, id, self)
		if wasReplica || s.isStandby(self, id) {
			return true
		}
		if s.view.Number <= viewMarker {
			return false
		}
		if s.afterGap {
			break
		}
	}

	return true
}

// isStandby reports whether a silo that is not a replica of a variable is the first active silo in its ranking, or no silo is
// active.
func (s subEpoch) isStandby(self view.SiloID, id wire.ID) bool {
	if s.active == 0 {
		return true
	}
	if s.active == s.storageSilos {
		return false // the first active silo is the first replica
	}

	ranking := s.view.Replicas(id, wire.Everywhere)
	first := slices.IndexFunc(ranking, func(m view.Member) bool { return m.State == view.Active })

	return ranking[first].ID == self
}

// ApplyMark records a view marker (a "mark" in exported names), which is a ledger entry that holds the number of a view. It is
// called in log order, by the goroutine that calls [Host.ApplyAt]. A view marker that is not higher than the previous one changes
// nothing.
func (h *Host) ApplyMark(version uint64) {
	if version > h.Mark() {
		h.position.viewMarker.Store(version)
	}
}

// Mark returns the highest view marker that the host has applied, or 0 if there is none. A cluster logs none before
// [view.CausalFormat].
func (h *Host) Mark() uint64 { return h.position.viewMarker.Load() }

// WantedMark returns the view marker that this silo's view calls for: the number of the first view since which the storage silos
// and their states are known to be unchanged. It is 0 before the first view. The ledger needs a new view marker while its latest
// view marker is lower.
func (h *Host) WantedMark() uint64 { return h.placement.Load().subEpochs.wantedViewMarker() }

func (all subEpochs) wantedViewMarker() uint64 {
	if len(all) == 0 {
		return 0
	}

	return all[len(all)-1].view.Number
}
