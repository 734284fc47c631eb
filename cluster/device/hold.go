package device

import (
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// See doc.go for the terms that this file uses.

// holds decides which variables the device holds, which means that it keeps a base of each and follows its changes. The
// application holds a variable by calling Hold, by reading it, or by holding a prefix of its key.
type holds struct {
	*env
	logs         *changeLogs
	acked        *acknowledged
	fetcher      *fetcher
	ranges       *ranges
	cuts         *cuts
	visibleState *visibleState
	leftovers    *leftoverList
	peers        *peerSet
	bases        *bases

	uses     uint64 // counts the uses of variables, as a clock for variable.used
	requests uint64 // counts the requests to hold a variable; see exchange.stateVersion
}

// MaxHeld bounds the variables that a device holds.
const MaxHeld = 1 << 14

// Hold makes the device hold a variable until Release, or until a silo denies it.
func (m *Machine) Hold(id wire.ID) error { return m.holds.request(id, byHold) }

// Borrow is like Hold for a variable that is only read. The device evicts such a variable when it needs the capacity; see Use.
func (m *Machine) Borrow(id wire.ID) error { return m.holds.holdForRead(id) }

// holdForRead implements [Machine.Borrow].
func (h *holds) holdForRead(id wire.ID) error { return h.request(id, byRead) }

// request makes the device hold a variable, and asks the silo and the peers for it.
func (h *holds) request(id wire.ID, holdReason reason) error {
	v, err := h.vars.declared(id)
	if err != nil {
		return err
	}

	if holdReason == byHold {
		v.heldAt = h.fetcher.last
	}
	if v.requested {
		v.denied = "" // Clear the outdated denial: the caller waits for the fetch that repeats the request (hold_retry.go).
	}

	switch {
	case v.requested && holdReason == byHold && v.reason != byHold:
		v.reason = byHold
		h.vars.storeMetadata(v)
		return nil
	case v.requested:
		return nil
	case !h.ensureCapacity():
		h.vars.forgetIfUnused(v)
		return fmt.Errorf("%w: a device may hold %d variables. Release some", wire.ErrTooLarge, MaxHeld)
	case v.reason != byHold: // byHold stays, even after the silos have denied the variable
		v.reason = holdReason
	}

	h.uses++
	h.requests++
	v.requested = true
	v.used = h.uses
	v.denied = ""
	v.decodeErr = nil
	v.newKey = h.ranges.includes(id)
	h.vars.storeMetadata(v)
	h.fetcher.refresh(id)

	if holdReason == byRead { // a reader is waiting, so fetch it before the variables whose bases only need a refresh
		h.fetcher.preferLast()
	}

	h.peers.askAll(v)
	h.out.wake() // see Machine.Missing
	return nil
}

// ensureCapacity reports whether the device can hold one more variable. It evicts other variables if necessary.
func (h *holds) ensureCapacity() bool { return !h.atCapacity() || h.evictForCapacity() }

func (h *holds) atCapacity() bool {
	if len(h.vars.byID) < MaxHeld {
		return false
	}

	held := 0
	for _, v := range h.vars.byID {
		if v.requested {
			held++
		}
	}

	return held >= MaxHeld
}

// Release deletes the base of a variable. Its pending changes are still pushed. A pinned variable is kept, as if it had only been
// read: see holds.pinned.
func (m *Machine) Release(id wire.ID) { m.holds.release(id) }

// release implements [Machine.Release].
func (h *holds) release(id wire.ID) {
	if v := h.vars.byID[id]; v != nil && h.pinned(v) {
		v.reason = byRead
		h.vars.storeMetadata(v)
	} else if v != nil {
		v.reason = unknownReason
		h.vars.deleteUndecoded(v)
		h.drop(v, "")
	}
}

// drop stops holding a variable. denied is the reason why a silo has denied it, or "" if the device has released it.
func (h *holds) drop(v *variable, denied string) {
	if v.complete && denied != "" {
		h.acked.forget(v.id) // the acknowledged changes contain data of the variable that the device may no longer read
	}
	if denied != "" && denied != ErrDropped.Error() {
		h.leftovers.discard(func(l *Leftover) bool { return l.Variable == v.id })
	}

	if v.requested {
		h.bases.drop(v)
		v.requested = false
		v.stale = false
		v.fetch = 0
		h.out.store(metadataKey(v.id), nil)

		if h.silo.online() {
			h.out.send(Silo, Message{Release: []wire.ID{v.id}})
		}

		h.peers.release(v.id)
	}

	v.denied = denied
	h.out.wake()
	h.vars.setAccessDenied(v, denied != "")
	h.bases.mergeStaged(v)
}

// pinned reports whether v must not be released. Either a removal of a friend's addition is unfinished (friends_removal.go), or
// v is under a held prefix, where a released key would wrongly read as empty.
func (h *holds) pinned(v *variable) bool {
	if h.friends != nil && h.friends.shared.mayNeedFollowUp(v) {
		return true
	}
	return v.requested && h.ranges.covering(v.id) != nil && (!v.complete || len(v.log)+v.friendChanges > 0 || !equalsNewState(v.baseState()))
}

// holdAgain holds a key of a range again, because the silo has an update for it. The device has just released that key, when it
// was empty. While the silo is at a later cut, the update may be part of a group, and the bases must not advance without it.
func (h *holds) holdAgain(id wire.ID) {
	if v := h.vars.byID[id]; h.cuts.behind() && (v == nil || !v.requested && !v.accessDenied) && h.ranges.covering(id) != nil {
		_ = h.holdForRead(id) // if the device is at capacity, the silo lists the key again
	}
}

// logChange appends an entry to the log of a variable, and shows it. A new key of a range is held from its first change on.
func (h *holds) logChange(v *variable, e *entry) {
	h.visibleState.showNext(v, e)
	h.logs.add(v, e)
	h.holdIfInRange(v)

	if h.friends != nil {
		h.friends.logs.onLogged(v, e)
	}

	h.out.changed(v)
}

// holdIfInRange holds a variable that has received a change, if the device holds a prefix of it.
func (h *holds) holdIfInRange(v *variable) {
	if !v.requested && !v.accessDenied && h.ranges.covering(v.id) != nil && !h.holdIfKnownEmpty(v.id) {
		_ = h.holdForRead(v.id) // if the device is at capacity, the silo lists the key again
	}
}
