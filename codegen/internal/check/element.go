package check

import (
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
	if _, isTime := load.Is(types.Unalias(t), "time", "Time"); !isStruct || isTime || marshalerOf(t) != 0 {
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
		c.report(pos, "%s (%s) holds an error or a protobuf message, whose encoding differs between builds: use a string, or a struct of your own",
			what, c.show(t))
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

// encoded is typeOf, but lets package flow encode a flow.Entry or a flow.Pair.
func (c *checker) encoded(pos token.Pos, what string, t types.Type) *Type {
	k, r := c.m.Types.Element(t)
	if r != nil {
		c.refuse(pos, what, r)
	}
	return c.replicated(pos, what, k)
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
