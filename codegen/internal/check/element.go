package check

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file says which types variables and views can hold. Elements of sets and keys are compared by ==, so they must be
// plain: without floats, pointers, times, or anything else for which == does not compare the value (see notAnElement).
// Values, and the elements of views, are compared by their encodings, so all builds must encode them alike. The readers of
// variables and nodes call element and value, which return nil after a report.

// element is typeOf for the elements of sets, and for keys.
func (c *checker) element(pos token.Pos, what string, t types.Type) *Type {
	if !c.isPlain(pos, what, t) {
		return nil
	}
	return c.encoded(pos, what, t)
}

// isPlain says whether == compares values of t reliably, and reports why not. It reports each faulty field only once in a
// package.
func (c *checker) isPlain(pos token.Pos, what string, t types.Type) bool {
	reason, fix := notAnElement(t, nil)
	if reason == "" {
		return true
	}
	c.incomparable = c.incomparable || !types.Comparable(t)
	s, isStruct := t.Underlying().(*types.Struct)
	if _, isTime := load.Is(types.Unalias(t), "time", "Time"); !isStruct || isTime {
		c.report(pos, "%s (%s) %s: %s", what, c.show(t), reason, fix)
		return false
	}
	for f := range s.Fields() {
		if reason, fix := notAnElement(f.Type(), nil); reason != "" && !c.faulty[f] {
			c.faulty[f] = true
			c.report(pos, "%s (%s) %s (%s): %s; only the value of a map, a register or a list may have such a field", what, c.show(t), reason, f.Name(), fix)
		}
	}
	return false
}

// isReported says whether an error of the type-checker only repeats what isPlain has said.
func (c *checker) isReported(e load.Problem) bool {
	return c.incomparable && strings.Contains(e.Text, "not satisfy comparable")
}

// value is typeOf for the values of maps and registers, and the elements of lists and views.
func (c *checker) value(pos token.Pos, what string, t types.Type) *Type {
	k := c.encoded(pos, what, t)
	if k == nil || !c.noReferences(pos, what, k) {
		return nil
	}
	if k.has(Error, Proto) {
		c.report(pos, "%s (%s) holds an error or a protobuf message, whose encoding differs between builds: use a string, or a struct of your own", what, c.show(t))
		return nil
	}
	return k
}

// viewElement is value for the elements of a view. If they are of type flow.Entry, their key must be plain too: rows are
// grouped by it.
func (c *checker) viewElement(pos token.Pos, view string, t types.Type) *Type {
	if args, isEntry := load.Is(types.Unalias(t), flowPath, "Entry"); isEntry && !c.isPlain(pos, "a key of "+view, args[0]) {
		return nil
	}
	return c.value(pos, "an element of "+view, t)
}

// innerKey checks the type of a key that is in no element of a view: that of a Join, or the group of CountTogether.
// Each decoding of an element gives its pointers other addresses, so such keys would never be equal. If the element has no
// pointer, the key's pointer may come from elsewhere, such as a table of time zones. That works, so it is accepted.
func (c *checker) innerKey(view, operator string, call *ast.CallExpr) {
	for _, i := range innerKeyArgs[operator] {
		if i >= len(call.Args) {
			return
		}
		f, ok := c.p.Info.TypeOf(call.Args[i]).(*types.Signature)
		if !ok || f.Params().Len() != 1 || f.Results().Len() != 1 {
			continue
		}
		if element, key := f.Params().At(0).Type(), f.Results().At(0).Type(); c.hasPointer(element) && c.hasPointer(key) {
			c.report(call.Args[i].Pos(), "a key of %s (%s) contains a pointer, which compares by address: use the value that it points to", view, c.show(key))
			return
		}
	}
}

// innerKeyArgs has the positions of the arguments that compute such keys, by operator.
var innerKeyArgs = map[string][]int{"Join": {2, 4}, "CountTogether": {2}}

// hasPointer says whether t contains a pointer, a slice or a map. It skips the unexported fields of other packages, because
// those of a time.Time or a netip.Addr compare well.
func (c *checker) hasPointer(t types.Type) bool {
	switch t := t.Underlying().(type) {
	case *types.Pointer, *types.Slice, *types.Map:
		return true
	case *types.Array:
		return c.hasPointer(t.Elem())
	case *types.Struct:
		for f := range t.Fields() {
			if (f.Exported() || f.Pkg() == c.p.Types) && c.hasPointer(f.Type()) {
				return true
			}
		}
	}
	return false
}

// encoded is typeOf, but lets package flow encode a flow.Entry or a flow.Pair.
func (c *checker) encoded(pos token.Pos, what string, t types.Type) *Type {
	k, r := c.m.Types.Element(t)
	if r != nil {
		c.refuse(pos, what, r)
	}
	return k
}

// HasFloats says whether a value could have a NaN.
func (t *Type) HasFloats() bool { return t.has(Float32, Float64) }

// has says whether the type, or a part of it, is of one of two classes.
func (t *Type) has(one, other Class) bool {
	for part := range reach([]*Type{t}) {
		if part.Class == one || part.Class == other {
			return true
		}
	}
	return false
}
