package device

import "github.com/martinelli-go/martinelli/grains/wire"

// The empty state is an old state of every variable. So a device that knows a key to be new may take it for the base, and a fetch
// brings whatever others have written.

// Create is Hold of a variable with a new key, which can be read at once.
func (m *Machine) Create(id wire.ID) error {
	err := m.Hold(id)
	if err == nil {
		m.beginEmpty(m.variables[id], m.Now())
	}
	return err
}

// Presume makes a variable readable that no silo has named, although the device holds a prefix of it. It says whether it has.
func (m *Machine) Presume(id wire.ID) bool {
	p, v := m.covering(id), m.variables[id]
	if p == nil || !m.knowsKeys(p) || v != nil && (v.asked || v.barred) || m.Borrow(id) != nil {
		return false
	}
	m.beginEmpty(m.variables[id], p.confirmed)
	return true
}

// Unlisted says whether no silo can tell now if a variable is empty: there is none, or the right to its prefix is yet to come.
func (m *Machine) Unlisted(id wire.ID) bool {
	p := m.covering(id)
	return p != nil && (m.silo == nil || p.created)
}

// appear holds a variable that has got a change, if the device holds a prefix of it.
func (m *Machine) appear(v *variable) {
	if !v.asked && !v.barred && m.covering(v.id) != nil && !m.Presume(v.id) {
		_ = m.Borrow(v.id) // without room, the silo names it again
	}
}

func (m *Machine) beginEmpty(v *variable, confirmed int64) {
	if v.complete || v.barred || v.baseState().Hash() != 0 {
		return
	}
	v.complete, v.created, v.confirmed = true, true, confirmed
	m.storeHeader(v)
	v.rebuild()
	m.changed(v)
	for _, p := range m.peers {
		m.serve(p, v)
	}
}

// unborn says that a variable began empty here, and has nothing from the silos yet. The right to read it may come with its first
// change. So the silo's refusal of a fetch that was made before that does not count.
func (v *variable) unborn() bool {
	return v.created && len(v.answered)+len(v.receipts) == 0 && v.baseState().Hash() == 0
}

// askForNew asks again for what the device has created and the silo has refused.
func (m *Machine) askForNew() {
	for _, v := range m.silo.dormant {
		v.dormant = false
		m.wantFetch(v)
	}
	m.silo.dormant, m.silo.answeredAt = nil, m.fetches
	for _, p := range m.prefixes {
		if p.created && p.current { // a list that began anew with each hand-in might never end
			m.follow(p)
		}
	}
}

// expectsRight says whether the refusal of a fetch may be premature. That of a key of a range which was only read is not.
func (m *Machine) expectsRight(v *variable, fetch uint64) bool {
	writes := m.pending+len(m.drafts) > 0 || fetch <= m.silo.answeredAt || !v.unborn()
	return v.created && (writes || v.reason == byHold || m.Unlisted(v.id))
}

// awaitRight follows the refusal of a variable that was unborn when it was fetched.
func (m *Machine) awaitRight(v *variable, fetch uint64) {
	if v.stale = true; !v.unborn() || fetch <= m.silo.answeredAt { // a hand-in has overtaken the fetch
		m.wantFetch(v)
	} else if !v.dormant {
		v.dormant, m.silo.dormant = true, append(m.silo.dormant, v)
	}
}
