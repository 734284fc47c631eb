package view

import (
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Share is a subset of the variables of a family: those whose keys hash to the given slots. A silo's dataflow engine uses it to
// subscribe only to the variables that the silo's own slots need.
type Share struct {
	Kind   string
	Prefix string // the prefix of the selected keys; the rest of a key is hashed
	By     string // the kind name that is hashed together with the rest of the key, to give the slot
	Slots  SlotSet
}

// Has reports whether a variable is in the share.
func (s *Share) Has(id wire.ID) bool {
	key, ok := strings.CutPrefix(id.Key(), s.Prefix)
	return ok && id.Kind() == s.Kind && s.Slots.Has(Slot(wire.NewID(s.By, key)))
}

// SlotSet has one bit for each slot.
type SlotSet [Slots / 8]byte

// SlotsWhere returns the slots that satisfy a condition.
func SlotsWhere(include func(slot int) bool) (s SlotSet) {
	for slot := range Slots {
		if include(slot) {
			s[slot/8] |= 1 << (slot % 8)
		}
	}

	return s
}

// Has reports whether a slot is in the set.
func (s *SlotSet) Has(slot int) bool { return s[slot/8]&(1<<(slot%8)) != 0 }
