package device

import (
	"cmp"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device releases the variables that were only read when it needs the room, the least used first.

// reason is why a device holds a variable. The numbers are stored.
type reason uint8

const (
	unknownReason reason = iota // an earlier release has stored it
	byHold
	byRead
)

const (
	// maxShed is how many variables are released at a time.
	maxShed = MaxHeld / 64
	// storedUses limits writes of headers: the use of a variable is stored only if holds.uses has grown by this much since
	// its last stored use.
	storedUses = MaxHeld / 4
)

// noteLoaded counts the uses that the header of a variable has.
func (h *holds) noteLoaded(v *variable) { h.uses = max(h.uses, v.used) }

// start has the first use of each variable stored.
func (h *holds) start() { h.uses += storedUses }

// Use notes that the application uses a variable. It says whether there is something to Take.
func (m *Machine) Use(id wire.ID) bool { return m.holds.use(id) }

// use is [Machine.Use].
func (h *holds) use(id wire.ID) bool {
	v := h.vars.byID[id]
	if v == nil || !v.asked || v.reason == byHold || v.used == h.uses {
		return false
	}

	h.uses++
	v.used = h.uses
	if v.used-v.stored.used < storedUses {
		return false
	}

	h.vars.storeHeader(v)
	return true
}

// Shed releases some variables that were only read, the least used first, or else the older half of the acknowledged changes.
// It says whether there were any.
func (m *Machine) Shed() bool {
	return m.holds.shed(m.holds.unused(byRead)) || m.kept.trim(m.kept.bytes/2)
}

// shedForRoom releases variables so that one more can be held. It says whether there were any.
func (h *holds) shedForRoom() bool {
	return h.shed(h.unused(byRead)) || h.shed(h.unused(unknownReason))
}

// unused returns the variables that are held for a reason, and that nothing needs now.
func (h *holds) unused(why reason) (all []*variable) {
	drafted := map[wire.ID]bool{}
	for _, e := range h.logs.drafts {
		drafted[e.Variable] = true
	}

	for id, v := range h.vars.byID {
		changes := drafted[id] || len(v.log)+len(v.handBacks)+v.ofFriends > 0 || v.overlay != nil
		if v.asked && v.reason == why && !changes && !h.pinned(v) && (h.config.InUse == nil || !h.config.InUse(id)) {
			all = append(all, v)
		}
	}

	return all
}

// shed releases the least recently used eighth of all, up to maxShed variables. It says whether there were any.
func (h *holds) shed(all []*variable) bool {
	sort.Slice(all, func(i, j int) bool {
		return cmp.Or(cmp.Compare(all[i].used, all[j].used), compareIDs(all[i].id, all[j].id)) < 0
	})

	for _, v := range all[:min((len(all)+7)/8, maxShed)] {
		h.release(v.id)
	}

	return len(all) > 0
}
