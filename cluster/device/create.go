package device

import "github.com/martinelli-go/martinelli/grains/wire"

// This file lets the application read and write a new variable before any silo has sent it. The empty state is an earlier
// state of every variable. So a device that knows a key to be new may use the empty state as the base. A later fetch brings
// whatever others have written.
//
// The right to read such a variable may come only with its first change. So if the silo denies the fetch, the device keeps
// the variable, and asks again after the next hand-in.

// Create is Hold of a variable with a new key, which can be read at once.
func (m *Machine) Create(id wire.ID) error {
	err := m.Hold(id)
	if err == nil {
		m.holds.beginEmpty(m.vars.byID[id], m.clock.now())
	}
	return err
}

// Presume holds a variable with an empty base, if the device knows all keys of a prefix of it and this key is not among
// them. It says whether it has done so.
func (m *Machine) Presume(id wire.ID) bool { return m.holds.presume(id) }

// presume is [Machine.Presume].
func (h *holds) presume(id wire.ID) bool {
	p := h.ranges.covering(id)
	v := h.vars.byID[id]
	if p == nil || !h.ranges.knowsKeys(p) || v != nil && (v.asked || v.barred) || h.borrow(id) != nil {
		return false
	}

	h.beginEmpty(h.vars.byID[id], p.confirmed)
	return true
}

// Unlisted says that the variable is under a held prefix, and that no silo can tell now whether it is empty. Either the
// device is offline, or the right to read the prefix is yet to come.
func (m *Machine) Unlisted(id wire.ID) bool {
	p := m.ranges.covering(id)
	return p != nil && (!m.silo.online() || p.created)
}

// beginEmpty takes the empty state for the base of a variable, as of a time.
func (h *holds) beginEmpty(v *variable, confirmed int64) {
	if v.complete || v.barred || v.baseState().Hash() != 0 {
		return
	}

	v.complete = true
	v.created = true
	v.confirmed = confirmed
	h.vars.storeHeader(v)
	v.rebuild()
	h.out.changed(v)
	h.peers.serveAll(v)
}

// onlyLocal says that a variable began empty here, and has nothing from the silos yet.
func (v *variable) onlyLocal() bool {
	return v.created && len(v.answered)+len(v.receipts) == 0 && v.baseState().Hash() == 0
}

// expectsRight says whether the silo may have denied a fetch of v only because the right to read it is yet to come. fetch is
// the number of that fetch. It is false for a key of a range that the application has only read.
func (m *Machine) expectsRight(v *variable, fetch uint64) bool {
	// The right may come with a change that still waits, that was answered after this fetch was sent, or that the silos have
	// of v already.
	writes := m.logs.pending+len(m.logs.drafts) > 0 || fetch <= m.fetcher.answeredAt || !v.onlyLocal()
	return v.created && (writes || v.reason == byHold || m.Unlisted(v.id))
}

// awaitRight handles the denial of a variable that was onlyLocal when it was fetched. It repeats the fetch at once if the
// right may have come meanwhile, and otherwise after the next hand-in.
func (fs *fetcher) awaitRight(v *variable, fetch uint64) {
	v.stale = true
	if !v.onlyLocal() || fetch <= fs.answeredAt { // a hand-in has overtaken the fetch
		fs.enqueue(v)
	} else if !v.awaitsRight {
		v.awaitsRight, fs.awaitingRight = true, append(fs.awaitingRight, v)
	}
}

// noteRight notes that the right to read a variable may have come after the fetches so far were sent.
func (fs *fetcher) noteRight() { fs.answeredAt = fs.last }

// retryRefused repeats the fetches of the variables in awaitingRight.
func (fs *fetcher) retryRefused() {
	for _, v := range fs.awaitingRight {
		v.awaitsRight = false
		fs.enqueue(v)
	}

	fs.awaitingRight = nil
	fs.noteRight()
}

// askForNew asks again for the variables and prefixes that the device has created and the silo has refused.
func (rs *ranges) askForNew() {
	rs.fetcher.retryRefused()
	for _, p := range rs.all {
		if p.created && p.current { // a list that began anew with each hand-in might never end
			rs.follow(p)
		}
	}
}
