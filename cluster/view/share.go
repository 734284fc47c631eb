package view

import (
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Share selects the variables of a family whose keys hash to some slots. A dataflow host uses it to follow only the
// variables that its own slots need.
type Share struct {
	Kind   string
	Prefix string // of their keys; the rest of a key is hashed
	By     string // the kind that it is hashed with
	Slots  SlotSet
}

// Has says whether a variable is in the share.
func (s *Share) Has(id wire.ID) bool {
	key, ok := strings.CutPrefix(id.Key(), s.Prefix)
	return ok && id.Kind() == s.Kind && s.Slots.Has(Slot(wire.NewID(s.By, key)))
}

// SlotSet has one bit for each slot.
type SlotSet [Slots / 8]byte

// SlotsWhere returns the slots that satisfy a condition.
func SlotsWhere(in func(slot int) bool) (s SlotSet) {
	for slot := range Slots {
		if in(slot) {
			s[slot/8] |= 1 << (slot % 8)
		}
	}

	return s
}

// Has says whether a slot is in the set.
func (s *SlotSet) Has(slot int) bool { return s[slot/8]&(1<<(slot%8)) != 0 }
