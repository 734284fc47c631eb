package device

import "github.com/martinelli-go/martinelli/grains/wire"

// The empty state is an old state of every variable. So a device that knows a key to be new may take it for the base, and a fetch
// brings whatever others have written.
//
// The right to read such a variable may come only with its first change. So if the silo refuses to fetch it, the device keeps the
// variable, and asks again after the next hand-in.

// Create is Hold of a variable with a new key, which can be read at once.
func (m *Machine) Create(id wire.ID) error {
	err := m.Hold(id)
	if err == nil {
		m.holds.beginEmpty(m.vars.byID[id], m.clock.now())
	}
	return err
}

// Presume makes a variable readable that no silo has named, although the device holds a prefix of it. It says whether it has.
func (m *Machine) Presume(id wire.ID) bool { return m.holds.presume(id) }

// presume is [Machine.Presume].
func (h *holds) presume(id wire.ID) bool {
	p, v := h.ranges.covering(id), h.vars.byID[id]
	if p == nil || !h.ranges.knowsKeys(p) || v != nil && (v.asked || v.barred) || h.borrow(id) != nil {
		return false
	}
	h.beginEmpty(h.vars.byID[id], p.confirmed)
	return true
}

// Unlisted says whether no silo can tell now if a variable is empty: there is none, or the right to its prefix is yet to come.
func (m *Machine) Unlisted(id wire.ID) bool {
	p := m.ranges.covering(id)
	return p != nil && (!m.silo.online() || p.created)
}

// beginEmpty takes the empty state for the base of a variable, as of a time.
func (h *holds) beginEmpty(v *variable, confirmed int64) {
	if v.complete || v.barred || v.baseState().Hash() != 0 {
		return
	}
	v.complete, v.created, v.confirmed = true, true, confirmed
	h.vars.storeHeader(v)
	v.rebuild()
	h.out.changed(v)
	h.peers.serveAll(v)
}

// onlyLocal says that a variable began empty here, and has nothing from the silos yet.
func (v *variable) onlyLocal() bool {
	return v.created && len(v.answered)+len(v.receipts) == 0 && v.baseState().Hash() == 0
}

// expectsRight says whether the silo may have refused a fetch only because the right is yet to come. That is not so for a key of a
// range which was only read.
func (m *Machine) expectsRight(v *variable, fetch uint64) bool {
	writes := m.logs.pending+len(m.logs.drafts) > 0 || fetch <= m.fetcher.answeredAt || !v.onlyLocal()
	return v.created && (writes || v.reason == byHold || m.Unlisted(v.id))
}

// awaitRight follows the refusal of a variable that was onlyLocal when it was fetched.
func (fs *fetcher) awaitRight(v *variable, fetch uint64) {
	if v.stale = true; !v.onlyLocal() || fetch <= fs.answeredAt { // a hand-in has overtaken the fetch
		fs.enqueue(v)
	} else if !v.awaitsRight {
		v.awaitsRight, fs.awaitingRight = true, append(fs.awaitingRight, v)
	}
}

// noteRight notes that the right to read a variable may have come after the fetches so far were sent.
func (fs *fetcher) noteRight() { fs.answeredAt = fs.last }

// retryRefused fetches the variables again that await their right.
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
