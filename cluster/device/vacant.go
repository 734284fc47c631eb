package device

import (
	"reflect"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// KeepsRemovals says whether a state of this type may read as empty, and still overrule a write that has not seen it. A range of
// such a type includes its emptied keys. Other ranges leave those out, and so grow only with what they hold.
func KeepsRemovals(state wire.Object) bool {
	switch crdtName(state) {
	case "Set", "ORMap", "EWFlag", "MVRegister", "Counter", "BoundedCounter":
		return false
	}
	return true
}

// vacant says that a state is as good as that of a new key, for readers and for writers.
func vacant(state wire.Object) bool {
	return state.Empty() && (state.Hash() == 0 || !KeepsRemovals(state))
}

// crdtName returns the name of a state's type without its arguments; "" unless that is of package crdt.
func crdtName(state wire.Object) string {
	typed, ok := state.(interface{ Typed() any })
	if !ok {
		return ""
	}
	t := reflect.TypeOf(typed.Typed())
	if t.Kind() != reflect.Pointer || t.Elem().PkgPath() != reflect.TypeFor[crdt.Actor]().PkgPath() {
		return ""
	}
	name, _, _ := strings.Cut(t.Elem().Name(), "[")
	return name
}
