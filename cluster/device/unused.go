package device

import (
	"cmp"
	"sort"

	"github.com/martinelli-go/martinelli/grains/wire"
)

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
	// storedUses is after how many uses of others the use of a variable is stored again.
	storedUses = MaxHeld / 4
)

// Use notes that the application uses a variable. It says whether there is something to Take.
func (m *Machine) Use(id wire.ID) bool {
	v := m.variables[id]
	if v == nil || !v.asked || v.reason == byHold || v.used == m.uses {
		return false
	}
	m.uses++
	if v.used = m.uses; v.used-v.stored.used < storedUses {
		return false
	}
	m.storeHeader(v)
	return true
}

// Shed releases some variables that were only read, the least used first, or else the older half of the acknowledged changes.
// It says whether there were any.
func (m *Machine) Shed() bool { return m.shed(m.unused(byRead)) || m.trimAcknowledged(m.kept.bytes/2) }

// makePlace releases variables so that one more can be held. It says whether there were any.
func (m *Machine) makePlace() bool {
	return m.shed(m.unused(byRead)) || m.shed(m.unused(unknownReason))
}

// unused returns the variables that are held for a reason, and that nothing needs now.
func (m *Machine) unused(why reason) (all []*variable) {
	drafted := map[wire.ID]bool{}
	for _, e := range m.drafts {
		drafted[e.Variable] = true
	}
	for id, v := range m.variables {
		changes := drafted[id] || len(v.log)+len(v.back)+v.ofFriends > 0 || v.overlay != nil
		if v.asked && v.reason == why && !changes && !m.pinned(v) && (m.config.InUse == nil || !m.config.InUse(id)) {
			all = append(all, v)
		}
	}
	return all
}

// shed releases the eighth of some variables that was used least lately.
func (m *Machine) shed(all []*variable) bool {
	sort.Slice(all, func(i, j int) bool {
		return cmp.Or(cmp.Compare(all[i].used, all[j].used), compareIDs(all[i].id, all[j].id)) < 0
	})
	for _, v := range all[:min((len(all)+7)/8, maxShed)] {
		m.Release(v.id)
	}
	return len(all) > 0
}
