package device

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// See doc.go for the terms that this file uses.

// KeepsRemovals returns [crdt.KeepsRemovals] for the type of state: whether the type remembers removals, so that a state that
// reads as empty may differ from a new one. A range of such a type includes the keys that have become empty. Other ranges omit
// those keys, and so grow only with their contents.
func KeepsRemovals(state wire.Object) bool {
	typed, ok := state.(interface{ Typed() any })
	return !ok || crdt.KeepsRemovals(typed.Typed())
}

// equalsNewState reports whether a state is equivalent to the state of a new key, for both readers and writers.
func equalsNewState(state wire.Object) bool {
	return state.Empty() && (state.Hash() == 0 || !KeepsRemovals(state))
}
