package host

import (
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// slotCalls counts the calls of each kind by slot, so that the cluster can move slots by load. That takes 16 KiB for
// each kind. The map never changes. It is nil without Config.CountSlots.
type slotCalls map[*wire.GrainKind]*[view.Slots]atomic.Uint32

func newSlotCalls(c Config) slotCalls {
	if !c.CountSlots {
		return nil
	}

	counters := slotCalls{}
	for _, k := range c.Kinds {
		// Stateless workers and grains with //grain:place local are where their callers are. That load would come back however
		// many slots a silo gave away.
		if g := k.Grain(); g != nil && g.Workers == 0 && !g.PreferLocal {
			counters[g] = new([view.Slots]atomic.Uint32)
		}
	}

	return counters
}

func (s slotCalls) count(a *activation) {
	if s == nil { // saves the cost of the map lookup
		return
	}

	if slots := s[a.kind]; slots != nil {
		slots[a.slot].Add(1)
	}
}

// TakeSlotCalls calls f for each slot of each kind that has had calls since TakeSlotCalls last ran. It requires
// Config.CountSlots.
func (h *Host) TakeSlotCalls(f func(kind string, slot int, calls uint64)) {
	for name, k := range h.Kinds {
		slots := h.slotCalls[k.Grain()]
		if slots == nil {
			continue
		}

		for slot := range slots {
			if slots[slot].Load() > 0 {
				f(name, slot, uint64(slots[slot].Swap(0)))
			}
		}
	}
}
