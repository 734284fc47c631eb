package device

import (
	"cmp"
	"errors"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file repeats a request after a silo has denied permission to read a variable or a prefix.
//
// A denial is outdated for a request of the application if the device asked the silo before that request. Permission may have
// been granted in between, as when a user joins a team and the user's page then calls Hold. Such a denial must neither answer the
// request nor end its hold, so the device asks again. Fetches and prefix listings have increasing numbers, which give their
// order.

// LastFetch returns the number of the last fetch or prefix listing that was sent. A caller records it when its request begins.
func (m *Machine) LastFetch() uint64 { return m.fetcher.last }

// FetchAgain requests a variable again if its denial was the answer to a fetch with a number up to last. It reports whether it
// did so.
func (m *Machine) FetchAgain(id wire.ID, last uint64) bool {
	v := m.vars.byID[id]
	return v != nil && v.isDeniedUpTo(last) && m.holds.holdForRead(id) == nil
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

// isDeniedUpTo reports whether rules or hooks have denied v, and no fetch after the number last has confirmed that.
func (v *variable) isDeniedUpTo(last uint64) bool {
	return v.denied != "" && v.denied != ErrDropped.Error() && v.denied != wire.ErrDeleted.Error() && v.deniedByFetch <= last
}

// handleDenial deletes the copy of a variable that the silo has denied in its answer to a fetch. The number of the fetch is 0 if
// the silo has revoked the permission without being asked, so that the denial's age is unknown. If the denial may be older than
// the last Hold, the hold continues until the next answer. Reads report the denial meanwhile.
func (h *holds) handleDenial(v *variable, reason string, fetch uint64) {
	reason = cmp.Or(reason, "the silo has refused it")
	h.drop(v, reason)
	v.deniedByFetch = fetch

	if v.reason == byHold && v.isDeniedUpTo(v.heldAt) && h.holdForRead(v.id) == nil {
		v.denied = reason
	}
}
