package device

import (
	"cmp"
	"errors"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// In this file, a refusal is a silo's denial of permission to read a variable or a prefix, and not a refused change.
//
// A refusal is outdated for a request of the application if the device asked the silo before that request. Permission may have
// been granted in between, as when a user joins a team and the user's page then calls Hold. Such a refusal must neither answer
// the request nor end its hold, so the device asks again. Fetches and prefix listings have increasing numbers, which give their
// order.

// LastFetch returns the number of the last fetch or prefix listing that was sent. A caller records it when its request begins.
func (m *Machine) LastFetch() uint64 { return m.fetcher.last }

// FetchAgain requests a variable again if its refusal was the answer to a fetch with a number up to last. It reports whether it
// did so.
func (m *Machine) FetchAgain(id wire.ID, last uint64) bool {
	v := m.vars.byID[id]
	return v != nil && v.isRefusedUpTo(last) && m.holds.holdForRead(id) == nil
}

// ListAgain is FetchAgain for a prefix.
func (m *Machine) ListAgain(id wire.ID, last uint64) bool {
	p := m.ranges.find(id)
	if p == nil || p.number > last || !errors.Is(p.problem, wire.ErrDenied) {
		return false
	}

	p.problem = nil
	m.ranges.follow(p)
	return true
}

// isRefusedUpTo reports whether rules or hooks have refused v, and no fetch after the number last has confirmed that.
func (v *variable) isRefusedUpTo(last uint64) bool {
	return v.denied != "" && v.denied != ErrDropped.Error() && v.denied != wire.ErrDeleted.Error() && v.refusedBy <= last
}

// refuse deletes the copy of a variable that the silo has refused in its answer to a fetch. The number of the fetch is 0 if the
// silo has revoked the permission without being asked, so that the refusal's age is unknown. If the refusal may be older than the
// last Hold, the hold continues until the next answer. Reads report the refusal meanwhile.
func (h *holds) refuse(v *variable, reason string, fetch uint64) {
	reason = cmp.Or(reason, "the silo has refused it")
	h.drop(v, reason)
	v.refusedBy = fetch

	if v.reason == byHold && v.isRefusedUpTo(v.heldAt) && h.holdForRead(v.id) == nil {
		v.denied = reason
	}
}
