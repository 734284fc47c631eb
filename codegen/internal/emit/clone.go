package emit

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// This file prints the expressions that make deep copies of mutable values. A type counts as mutable if a plain copy would share
// memory with the original. With location transparency, where local calls behave like remote calls, times and errors count too,
// because encoding changes them.

// cloneFunc returns the function that copies a mutable t.
func (e *emitter) cloneFunc(t *check.Type) string {
	if t.Class == check.Time {
		return e.wire() + ".CloneTime"
	}
	if t.Class == check.Error {
		return fmt.Sprintf("func(v error) error { return %s }", e.inlineCloneExpr(t, "v"))
	}
	if t.Class == check.Bytes {
		return fmt.Sprintf("%s.CloneBytes[%s]", e.wire(), e.typ(t.Go))
	}

	e.needFunctions(t)
	if t.Recursive {
		typ := e.typ(t.Go)
		return fmt.Sprintf("func(v %s) %s { return clone%s(v%s) }", typ, typ, t.Name, e.depthArg(t))
	}

	return "clone" + t.Name
}

// cloneExpr returns an expression for a deep copy of v. Slices, maps and pointers that are not recursive need no function of
// their own.
func (e *emitter) cloneExpr(t *check.Type, v string) string {
	switch t.Class {
	case check.Slice, check.Map, check.Pointer, check.Error:
		if !t.Recursive {
			return e.inlineCloneExpr(t, v)
		}
	}

	if t.Recursive {
		e.needFunctions(t)
		depth := e.depthArg(t)
		if t.Class != check.Struct { // a non-struct is encoded in place, so it adds no nesting level
			depth = strings.TrimSuffix(depth, "+1")
		}

		return "clone" + t.Name + "(" + v + depth + ")"
	}

	return e.cloneFunc(t) + "(" + v + ")"
}

func (e *emitter) inlineCloneExpr(t *check.Type, v string) string {
	elem := "nil"
	if t.Elem != nil && t.Elem.Mutable {
		elem = e.cloneFunc(t.Elem)
	}

	switch t.Class {
	case check.Slice:
		return fmt.Sprintf("%s.CloneSlice(%s, %s)", e.wire(), v, elem)
	case check.Map:
		return fmt.Sprintf("%s.CloneMap(%s, %s)", e.wire(), v, elem)
	case check.Pointer:
		return fmt.Sprintf("%s.ClonePointer(%s, %s)", e.wire(), v, elem)
	case check.Array:
		if t.Len == 0 { // the compiler cannot handle the assignment below for an empty array
			return v
		}
		return fmt.Sprintf("func() (c %s) {\nfor i := range %s {\nc[i] = %s(%s[i])\n}\nreturn c\n}()", e.typ(t.Go), v, elem, v)
	case check.Text, check.Binary:
		return fmt.Sprintf("%s.Clone(%s)", e.marshaler(t), v)
	case check.Bytes:
		return fmt.Sprintf("%s.CloneBytes(%s)", e.wire(), v)
	case check.Time:
		return fmt.Sprintf("%s.CloneTime(%s)", e.wire(), v)
	case check.Error:
		return fmt.Sprintf("%s.CloneError(%s, %s)", e.wire(), v, e.valueErrorTableExpr())
	}

	return v
}
