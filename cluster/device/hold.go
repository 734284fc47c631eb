package device

import (
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// holds decides which variables the device holds: it keeps a base of each, and follows its changes. The application holds a variable
// by Hold, by reading it, or by holding a prefix of its key.
type holds struct {
	*env
	logs      *changeLogs
	kept      *acknowledged
	fetcher   *fetcher
	ranges    *ranges
	cuts      *cuts
	display   *display
	leftovers *leftoverList
	peers     *peerSet
	bases     *bases

	uses uint64 // counts the uses of variables, as a clock for variable.used
	asks uint64 // counts the variables that were asked for; see exchange.news
}

// MaxHeld bounds the variables that a device holds.
const MaxHeld = 1 << 14

// Hold has the device hold a variable until Release, or until a silo refuses it.
func (m *Machine) Hold(id wire.ID) error { return m.holds.ask(id, byHold) }

// Borrow is Hold for a variable that is only read. The device releases it when it needs the room; see Use.
func (m *Machine) Borrow(id wire.ID) error { return m.holds.borrow(id) }

// borrow is [Machine.Borrow].
func (h *holds) borrow(id wire.ID) error { return h.ask(id, byRead) }

// ask has the device hold a variable, and asks the silo and the peers for it.
func (h *holds) ask(id wire.ID, why reason) error {
	v, err := h.vars.declared(id)
	if err != nil {
		return err
	}

	if why == byHold {
		v.heldAt = h.fetcher.last
	}
	if v.asked {
		v.denied = "" // The caller waits for the fetch that follows an outdated refusal.
	}

	switch {
	case v.asked && why == byHold && v.reason != byHold:
		v.reason = byHold
		h.vars.storeHeader(v)
		return nil
	case v.asked:
		return nil
	case !h.findRoom():
		h.vars.forgetIfUnused(v)
		return fmt.Errorf("%w: a device may hold %d variables. Release some", wire.ErrTooLarge, MaxHeld)
	case v.reason != byHold: // byHold stays, even after the silos have refused the variable
		v.reason = why
	}

	h.uses++
	h.asks++
	v.asked = true
	v.used = h.uses
	v.denied = ""
	v.broken = nil
	v.newKey = h.ranges.includes(id)
	h.vars.storeHeader(v)
	h.fetcher.refresh(id)

	if why == byRead { // a reader waits, so fetch it before the copies that are only compared
		h.fetcher.preferLast()
	}

	h.peers.askAll(v)
	h.out.wake() // see Machine.Missing
	return nil
}

// findRoom says whether the device can hold one more variable. It releases others if it has to.
func (h *holds) findRoom() bool { return !h.holdsTheMost() || h.shedForRoom() }

func (h *holds) holdsTheMost() bool {
	if len(h.vars.byID) < MaxHeld {
		return false
	}

	held := 0
	for _, v := range h.vars.byID {
		if v.asked {
			held++
		}
	}

	return held >= MaxHeld
}

// Release deletes the base of a variable. Its changes still wait to be handed in. A pinned variable stays, as if it were
// only read: see holds.pinned.
func (m *Machine) Release(id wire.ID) { m.holds.release(id) }

// release is [Machine.Release].
func (h *holds) release(id wire.ID) {
	if v := h.vars.byID[id]; v != nil && h.pinned(v) {
		v.reason = byRead
		h.vars.storeHeader(v)
	} else if v != nil {
		v.reason = unknownReason
		h.vars.deleteUnread(v)
		h.drop(v, "")
	}
}

// drop ends the hold of a variable. denied is why a silo has refused it; "" if the device has released it.
func (h *holds) drop(v *variable, denied string) {
	if v.complete && denied != "" {
		h.kept.forget(v.id) // they are a part of the copy that is revoked
	}
	if denied != "" && denied != ErrDropped.Error() {
		h.leftovers.discard(func(l *Leftover) bool { return l.Variable == v.id })
	}

	if v.asked {
		h.bases.drop(v)
		v.asked = false
		v.stale = false
		v.fetch = 0
		h.out.store(headerKey(v.id), nil)

		if h.silo.online() {
			h.out.send(Silo, Message{Release: []wire.ID{v.id}})
		}

		h.peers.release(v.id)
	}

	v.denied = denied
	h.out.wake()
	h.vars.bar(v, denied != "")
	h.bases.settle(v)
}

// pinned says whether v must not be released. Either a removal of a friend's addition is unfinished (friends_removal.go), or
// v is under a held prefix, where a released key would wrongly read as empty.
func (h *holds) pinned(v *variable) bool {
	if h.friends != nil && h.friends.shared.owesRemoval(v) {
		return true
	}
	return v.asked && h.ranges.covering(v.id) != nil && (!v.complete || len(v.log)+v.ofFriends > 0 || !vacant(v.baseState()))
}

// holdAgain holds a key of a range again, because the silo has news of it. The device has just released that key, when it
// was empty. While the silo is at a later cut, the news may be a part of a group, and the bases must not move without it.
func (h *holds) holdAgain(id wire.ID) {
	if v := h.vars.byID[id]; h.cuts.behind() && (v == nil || !v.asked && !v.barred) && h.ranges.covering(id) != nil {
		_ = h.borrow(id) // without room, the silo names it again
	}
}

// logChange appends an entry to the log of a variable, and shows it. A new key of a range is held from its first change on.
func (h *holds) logChange(v *variable, e *entry) {
	h.display.showNext(v, e)
	h.logs.add(v, e)
	h.holdIfInRange(v)

	if h.friends != nil {
		h.friends.logs.logged(v, e)
	}

	h.out.changed(v)
}

// holdIfInRange holds a variable that has got a change, if the device holds a prefix of it.
func (h *holds) holdIfInRange(v *variable) {
	if !v.asked && !v.barred && h.ranges.covering(v.id) != nil && !h.presume(v.id) {
		_ = h.borrow(v.id) // without room, the silo names it again
	}
}
