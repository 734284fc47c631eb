package device

import (
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// See doc.go for the terms that this file uses.

// Missing reports whether the device has asked for a variable or a range of one of the given kinds, and cannot show all of it
// yet. It ignores what the silos have denied. It also ignores a key that appeared after a silo had sent the list of its range's
// keys, because that is a change in transit like any other.
func (m *Machine) Missing(kinds []string) bool {
	for _, p := range m.ranges.all {
		if slices.Contains(kinds, p.id.Kind()) && !m.ranges.knowsKeys(p) && !errors.Is(p.problem, wire.ErrDenied) {
			return true
		}
	}

	for id, v := range m.vars.byID {
		isNew := v.newKey && !v.complete
		if v.requested && !isNew && slices.Contains(kinds, id.Kind()) && errors.Is(m.visibleState.unreadable(v), ErrNotHeld) {
			return true
		}
	}

	return false
}
