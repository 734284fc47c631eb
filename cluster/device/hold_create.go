package device

import "github.com/martinelli-go/martinelli/grains/wire"

// This file lets the application read and write a new variable before any silo has sent it. The empty state is an earlier state
// of every variable. So a device that knows a key to be new may use the empty state as the base. A later fetch retrieves whatever
// others have written.
//
// Permission to read such a variable may be granted only by its first change. So if the silo denies the fetch, the device keeps
// the variable, and asks again after the next push.
//
// See doc.go for the terms that this file uses.

// Create is like Hold for a variable with a new key. The variable can be read at once.
func (m *Machine) Create(id wire.ID) error {
	err := m.Hold(id)
	if err == nil {
		m.holds.beginEmpty(m.vars.byID[id], m.clock.now())
	}
	return err
}

// Presume holds a variable with an empty base if the device knows all keys under one of its prefixes, and this key is not among
// them. It reports whether it did so.
func (m *Machine) Presume(id wire.ID) bool { return m.holds.holdIfKnownEmpty(id) }

// holdIfKnownEmpty implements [Machine.Presume].
func (h *holds) holdIfKnownEmpty(id wire.ID) bool {
	p := h.ranges.covering(id)
	v := h.vars.byID[id]
	if p == nil || !h.ranges.knowsKeys(p) || v != nil && (v.requested || v.accessDenied) || h.holdForRead(id) != nil {
		return false
	}

	h.beginEmpty(h.vars.byID[id], p.confirmed)
	return true
}

// Unlisted reports whether the variable is under a held prefix, and no silo can currently tell whether it is empty. Either the
// device is offline, or it does not have permission to read the prefix yet.
func (m *Machine) Unlisted(id wire.ID) bool {
	p := m.ranges.covering(id)
	return p != nil && (!m.silo.online() || p.created)
}

// beginEmpty makes the empty state the base of a variable, as if a silo had authorized reading it at authorizedAt.
func (h *holds) beginEmpty(v *variable, authorizedAt int64) {
	if v.complete || v.accessDenied || v.baseState().Hash() != 0 {
		return
	}

	v.complete = true
	v.created = true
	v.confirmed = authorizedAt
	h.vars.storeMetadata(v)
	v.invalidate()
	h.out.changed(v)
	h.peers.serveAll(v)
}

// onlyLocal reports whether v was created empty on this device, and has received nothing from the silos yet.
func (v *variable) onlyLocal() bool {
	return v.created && len(v.answered)+len(v.receipts) == 0 && v.baseState().Hash() == 0
}

// expectsPermission reports whether the silo may have denied a fetch of v only because permission to read v has not been granted
// yet. fetch is the number of that fetch. The result is false for a key of a range that the application has only read.
func (m *Machine) expectsPermission(v *variable, fetch uint64) bool {
	// Permission may result from a change that is still pending, from one that was answered after this fetch was sent, or from a
	// change of v that the silos already have.
	writes := m.logs.pending+len(m.logs.drafts) > 0 || fetch <= m.fetcher.lastBeforePermission || !v.onlyLocal()
	return v.created && (writes || v.reason == byHold || m.Unlisted(v.id))
}

// awaitPermission handles the denial of a variable that was onlyLocal when it was fetched. It repeats the fetch at once if
// permission may have been granted in the meantime, and otherwise after the next push.
func (fs *fetcher) awaitPermission(v *variable, fetch uint64) {
	v.stale = true
	if !v.onlyLocal() || fetch <= fs.lastBeforePermission { // a push has overtaken the fetch
		fs.enqueue(v)
	} else if !v.awaitsPermission {
		v.awaitsPermission, fs.awaitingPermission = true, append(fs.awaitingPermission, v)
	}
}

// notePermission records that permission to read a variable may have been granted after all fetches so far were sent.
func (fs *fetcher) notePermission() { fs.lastBeforePermission = fs.last }

// retryDenied repeats the fetches of the variables in awaitingPermission.
func (fs *fetcher) retryDenied() {
	for _, v := range fs.awaitingPermission {
		v.awaitsPermission = false
		fs.enqueue(v)
	}

	fs.awaitingPermission = nil
	fs.notePermission()
}

// retryCreated requests again the variables and prefixes that the device has created and the silo has denied.
func (rs *ranges) retryCreated() {
	rs.fetcher.retryDenied()
	for _, p := range rs.all {
		if p.created && p.current { // a listing that restarted with each push might never finish
			rs.follow(p)
		}
	}
}
