package gateway

import (
	"github.com/martinelli-go/martinelli/cluster/keymap"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// hold is the silo's record of one variable that one device has fetched. A silo has one for each key of each device, so the
// struct is kept small.
type hold struct {
	id            wire.ID
	deviceSession *deviceSession
	fetch         uint64 // the number of the last fetch that has asked for it
	allowed       bool   // the authorization hook has allowed it, and it is in Holds.byVariable
	stale         bool   // the device has been notified that it missed a change
	needsRecheck  bool   // Silo.Recheck was called since the hook was last asked

	previous, next *hold // the other holds of the same variable
}

// Key implements keymap.Keyed.
func (h *hold) Key() wire.ID { return h.id }

// holdsByVariable has a list of holds for each variable. Adding or removing one takes the same time however many devices
// hold its variable. The zero value is empty.
type holdsByVariable struct {
	first keymap.Map[wire.ID, *hold]
}

func (x *holdsByVariable) add(h *hold) {
	h.next = x.first.Get(h.id)
	if h.next != nil {
		h.next.previous = h
	}
	x.first.Put(h)
}

func (x *holdsByVariable) remove(h *hold) {
	if h.next != nil {
		h.next.previous = h.previous
	}

	switch {
	case h.previous != nil:
		h.previous.next = h.next
	case h.next != nil:
		x.first.Put(h.next)
	default:
		x.first.Delete(h.id)
	}

	h.previous = nil
	h.next = nil
}
