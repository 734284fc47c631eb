package check

import (
	"go/token"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file decides which types variables and views can hold. Elements of sets and keys are compared by ==, so they must not
// contain floats, pointers, times, or anything else for which == does not compare the value (see elementTypeProblem). The values
// of maps and registers, and the elements of views, are compared by their encodings, so all builds must encode them identically.
// The methods that read variables and dataflow operators call elementType and valueType, which return nil after reporting an
// error.

// elementType is like typeOf, for the elements of sets, and for keys.
func (c *checker) elementType(pos token.Pos, subject string, t types.Type) *Type {
	if !c.checkComparable(pos, subject, t) {
		return nil
	}
	return c.encodedType(pos, subject, t)
}

// checkComparable reports whether == compares values of t reliably. If not, it reports an error with the reason. Each offending field is
// reported only once per package.
func (c *checker) checkComparable(pos token.Pos, subject string, t types.Type) bool {
	reason, fix := elementTypeProblem(t, nil)
	if reason == "" {
		return true
	}

	c.sawIncomparable = c.sawIncomparable || !types.Comparable(t)
	s, isStruct := t.Underlying().(*types.Struct)
	if _, isTime := load.Is(types.Unalias(t), "time", "Time"); !isStruct || isTime || marshalerOf(t) != 0 {
		c.report(pos, "%s (%s) %s: %s", subject, c.typeString(t), reason, fix)
		return false
	}

	for f := range s.Fields() {
		if reason, fix := elementTypeProblem(f.Type(), nil); reason != "" && !c.reportedFields[f] {
			c.reportedFields[f] = true
			c.report(pos, "%s (%s) %s (%s): %s; only the value of a map, a register or a list may have such a field",
				subject, c.typeString(t), reason, f.Name(), fix)
		}
	}

	return false
}

// isReported reports whether an error of the type-checker only duplicates an error that checkComparable has reported.
func (c *checker) isReported(e load.Problem) bool {
	return c.sawIncomparable && strings.Contains(e.Text, "not satisfy comparable")
}

// valueType is like typeOf, for the values of maps and registers, and the elements of lists and views.
func (c *checker) valueType(pos token.Pos, subject string, t types.Type) *Type {
	typ := c.encodedType(pos, subject, t)
	if typ == nil || !c.checkNoReferences(pos, subject, typ) {
		return nil
	}

	if typ.containsClass(Error, Proto) {
		c.report(pos, "%s (%s) holds an error or a protobuf message, whose encoding differs between builds: use a string, or a struct of your own",
			subject, c.typeString(t))
		return nil
	}

	return typ
}

// viewElementType is like valueType, for the elements of a view. If they are of type flow.Entry, their key must also pass
// checkComparable: rows are grouped by it.
func (c *checker) viewElementType(pos token.Pos, view string, t types.Type) *Type {
	if args, isEntry := load.Is(types.Unalias(t), flowPath, "Entry"); isEntry && !c.checkComparable(pos, "a key of "+view, args[0]) {
		return nil
	}
	return c.valueType(pos, "an element of "+view, t)
}

// encodedType is like typeOf, but lets package flow encode a flow.Entry or a flow.Pair.
func (c *checker) encodedType(pos token.Pos, subject string, t types.Type) *Type {
	typ, encErr := c.m.Types.Element(t)
	if encErr != nil {
		c.reportEncodingError(pos, subject, encErr)
	}
	return c.checkReplicable(pos, subject, typ)
}

// HasFloats reports whether t contains a float, so that a value of t could hold a NaN.
func (t *Type) HasFloats() bool { return t.containsClass(Float32, Float64) }

// containsClass reports whether the type, or a part of it, is of one of two classes.
func (t *Type) containsClass(a, b Class) bool {
	for part := range reachableTypes([]*Type{t}) {
		if part.Class == a || part.Class == b {
			return true
		}
	}

	return false
}
