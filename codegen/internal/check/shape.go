package check

import (
	"fmt"
	"go/types"
	"strings"
)

// This file computes shapes: the texts by which the lock file describes types, such as "map[string][]Order". The lockFileUpdater
// compares the current shape of a field or a method with the recorded one, to find incompatible changes. All signed integers have
// the shape "int". Their widths are recorded separately (integerWidths), because an integer may become wider.

// Shape returns how t is encoded, as text. The Go name of a scalar is not part of it, so a rename changes nothing. A struct
// appears by its name, and its fields are recorded in a section of their own.
func (ts *Types) Shape(t *Type) string {
	if t.Recursive {
		if _, ok := t.Go.(*types.Named); ok {
			return ts.Title(t)
		}
	}

	return ts.expandedShape(t)
}

// expandedShape is like Shape, but shows the structure of a recursive type rather than its name.
func (ts *Types) expandedShape(t *Type) string {
	switch t.Class {
	case Bool:
		return "bool"
	case Int:
		return "int"
	case Uint:
		return "uint"
	case Float32:
		return "float32"
	case Float64:
		return "float64"
	case String:
		return "string"
	case Bytes:
		return "bytes"
	case ByteArray:
		return fmt.Sprintf("bytes[%d]", t.Len)
	case Time:
		return "time"
	case Error:
		return "error"
	case Ref:
		return "&" + ts.Title(t)
	case Proto:
		return "proto:" + strings.TrimPrefix(types.TypeString(t.Go, nil), "*")
	case Text:
		return "text:" + ts.Title(t)
	case Binary:
		return "binary:" + ts.Title(t)
	case Pointer:
		return "*" + ts.Shape(t.Elem)
	case Slice:
		return "[]" + ts.Shape(t.Elem)
	case Array:
		return fmt.Sprintf("[%d]%s", t.Len, ts.Shape(t.Elem))
	case Map:
		return "map[" + ts.Shape(t.Key) + "]" + ts.Shape(t.Elem)
	case Entry:
		return "entry[" + ts.Shape(t.Key) + "," + ts.Shape(t.Elem) + "]"
	case Pair:
		return "pair[" + ts.Shape(t.Key) + "," + ts.Shape(t.Elem) + "]"
	}

	return ts.Title(t)
}

// integerWidths returns the widths of the integers in the shapes of some types, in order.
func integerWidths(all ...*Type) (bits []int) {
	for _, t := range all {
		switch {
		case t == nil, t.hasOwnLockSection():
		case t.Class == Int || t.Class == Uint:
			bits = append(bits, t.Bits())
		default:
			bits = append(bits, integerWidths(t.Key, t.Elem)...)
		}
	}

	return bits
}

// hasOwnLockSection reports whether shapes show only the type's name, and its own section of the lock file shows the rest.
func (t *Type) hasOwnLockSection() bool {
	_, named := t.Go.(*types.Named)
	return t.Class == Struct || t.Recursive && named
}

// Bits is the width of an integer. An int counts as 64 bits on all machines.
func (t *Type) Bits() int { return 8 * int(types.SizesFor("gc", "amd64").Sizeof(t.Go)) }

// Title names a struct in the lock file.
func (ts *Types) Title(t *Type) string {
	if _, ok := t.Go.(*types.Named); !ok {
		return "struct{}"
	}

	s := types.TypeString(t.Go, func(p *types.Package) string {
		if p == ts.pkg {
			return ""
		}
		return p.Path()
	})

	return strings.ReplaceAll(s, " ", "")
}
