package device

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// KeepsRemovals is [crdt.KeepsRemovals] of a variable's type. A range of such a type includes its emptied keys. Other ranges leave
// those out, and so grow only with what they hold.
func KeepsRemovals(state wire.Object) bool {
	typed, ok := state.(interface{ Typed() any })
	return !ok || crdt.KeepsRemovals(typed.Typed())
}

// vacant says that a state is as good as that of a new key, for readers and for writers.
func vacant(state wire.Object) bool {
	return state.Empty() && (state.Hash() == 0 || !KeepsRemovals(state))
}
