package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ledger and the membership have separate logs, and a silo may lag in either. If each silo kept only the deltas of variables
// of which its own view makes it a replica, every silo could leave a delta to the others. Marks put both logs into one order. A
// mark is a ledger entry that holds the number of a view. The mark of a delta is the last mark before it in the ledger.
//
// A silo keeps a delta if, in any view from the delta's mark to its own view, it is a replica of the variable or the first active
// silo in the variable's ranking. If it does not know all of those views, it keeps the delta regardless. The first active silo of
// the marked view therefore always keeps the delta. That silo applies a later mark before its last handover, and the delta
// precedes that mark.

// maxStages bounds the stages that a placement remembers. A silo whose ledger lags by more stages keeps all deltas until it
// catches up.
const maxStages = 16

// stage is a run of consecutive views with the same storage silos, in the same states. It is immutable.
type stage struct {
	view *view.Table // the first view of the stage
	// afterGap is set if this silo has not seen the view that precedes the stage, which may have had any storage silos.
	afterGap bool
	// storageSilos and active count the storage silos, and those of them that are active.
	storageSilos, active int
}

// stages are the latest stages that this silo has seen, oldest first.
type stages []stage

// with returns the stages after the view v has replaced the view before. before is nil for the first view.
func (all stages) with(before, v *view.Table) stages {
	afterGap := before == nil || v.Number != before.Number+1
	if !afterGap && sameStage(before, v) {
		return all
	}

	next := stage{view: v, afterGap: afterGap}
	for _, m := range v.Keepers() {
		next.storageSilos++
		if m.State == view.Active {
			next.active++
		}
	}

	return append(slices.Clone(all[max(0, len(all)+1-maxStages):]), next)
}

// sameStage reports whether two views have the same storage silos, in the same states.
func sameStage(a, b *view.Table) bool {
	sameState := func(x, y view.Member) bool { return x.Run == y.Run && x.State == y.State }

	return a.SameKeepers(b) && slices.EqualFunc(a.Keepers(), b.Keepers(), sameState)
}

// mustKeep reports whether a silo must keep a delta with the given mark. own is the number of the silo's own view, in which it is
// not a replica of the variable.
func (all stages) mustKeep(self view.SiloID, own, mark uint64, k *wire.VariableKind, id wire.ID) bool {
	if own < mark {
		return true
	}

	for i, s := range slices.Backward(all) {
		wasReplica := i < len(all)-1 && isReplica(s.view, k, id, self)
		if wasReplica || s.isStandby(self, id) {
			return true
		}
		if s.view.Number <= mark {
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
func (s stage) isStandby(self view.SiloID, id wire.ID) bool {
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

// ApplyMark records a mark of the ledger, which is the number of a view. It is called in log order, by the goroutine that calls
// [Host.ApplyAt]. A mark that is not higher than the previous one changes nothing.
func (h *Host) ApplyMark(version uint64) {
	if version > h.Mark() {
		h.position.mark.Store(version)
	}
}

// Mark returns the highest mark that the host has applied, or 0 if there is none. A cluster logs none before
// [view.CausalFormat].
func (h *Host) Mark() uint64 { return h.position.mark.Load() }

// WantedMark returns the mark that this silo's view calls for: the number of the first view since which the storage silos and their
// states are known to be unchanged. It is 0 before the first view. The ledger needs a new mark while its latest mark is lower.
func (h *Host) WantedMark() uint64 { return h.placement.Load().stages.wantedMark() }

func (all stages) wantedMark() uint64 {
	if len(all) == 0 {
		return 0
	}

	return all[len(all)-1].view.Number
}
