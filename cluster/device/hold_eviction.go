package device

import (
	"cmp"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// When a device needs capacity, it evicts the variables that it holds only because the application has read them, least recently
// used first.

// reason is why a device holds a variable. The numbers are stored.
type reason uint8

const (
	unknownReason reason = iota // an earlier release has stored the variable
	byHold
	byRead
)

const (
	// maxEvictions is the maximum number of variables that are evicted at a time.
	maxEvictions = MaxHeld / 64
	// useStoreInterval limits how often a variable's metadata record is written to the store: the use of a variable is stored
	// only if holds.uses has grown by this much since its last stored use.
	useStoreInterval = MaxHeld / 4
)

// noteLoaded advances the use counter to the value in a variable's loaded metadata record.
func (h *holds) noteLoaded(v *variable) { h.uses = max(h.uses, v.used) }

// start advances the use counter, so that the first use of each variable is stored.
func (h *holds) start() { h.uses += useStoreInterval }

// Use notes that the application uses a variable. It reports whether there is something to Take.
func (m *Machine) Use(id wire.ID) bool { return m.holds.use(id) }

// use implements [Machine.Use].
func (h *holds) use(id wire.ID) bool {
	v := h.vars.byID[id]
	if v == nil || !v.requested || v.reason == byHold || v.used == h.uses {
		return false
	}

	h.uses++
	v.used = h.uses
	if v.used-v.stored.used < useStoreInterval {
		return false
	}

	h.vars.storeMetadata(v)
	return true
}

// Shed evicts some variables that were only read, least recently used first. If there are none, it deletes the older half of the
// acknowledged changes, which are kept only in case the cluster loses them. It reports whether it removed anything.
func (m *Machine) Shed() bool {
	return m.holds.evict(m.holds.unused(byRead)) || m.acked.trim(m.acked.bytes/2)
}

// evictForCapacity evicts variables so that one more can be held. It reports whether it evicted any.
func (h *holds) evictForCapacity() bool {
	return h.evict(h.unused(byRead)) || h.evict(h.unused(unknownReason))
}

// unused returns the variables that are held for the given reason, and that nothing needs now.
func (h *holds) unused(holdReason reason) (vars []*variable) {
	drafted := map[wire.ID]bool{}
	for _, e := range h.logs.drafts {
		drafted[e.Variable] = true
	}

	for id, v := range h.vars.byID {
		hasChanges := drafted[id] || len(v.log)+len(v.resubmissions)+v.friendChanges > 0 || v.overlay != nil
		if v.requested && v.reason == holdReason && !hasChanges && !h.pinned(v) && (h.config.InUse == nil || !h.config.InUse(id)) {
			vars = append(vars, v)
		}
	}

	return vars
}

// evict releases the least recently used eighth of candidates, up to maxEvictions variables. It reports whether there were any
// candidates.
func (h *holds) evict(candidates []*variable) bool {
	sort.Slice(candidates, func(i, j int) bool {
		return cmp.Or(cmp.Compare(candidates[i].used, candidates[j].used), compareIDs(candidates[i].id, candidates[j].id)) < 0
	})

	for _, v := range candidates[:min((len(candidates)+7)/8, maxEvictions)] {
		h.release(v.id)
	}

	return len(candidates) > 0
}
