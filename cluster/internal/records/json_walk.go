package records

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file walks the JSON of a value along its type, for two purposes: to sort the entries of maps, so that equal values have
// equal JSON, and to find the fields that an administrator's replacement value leaves out. A child of a value is a member of an
// object, or an element of an array.

// eachChild calls visit with each member or element of value, which must be valid JSON. An element has no name. eachChild returns
// false if the value has neither members nor elements.
func eachChild(t *transcode.Type, value []byte, visit func(name string, childType *transcode.Type, child []byte)) bool {
	switch isObject := value[0] == '{'; {
	case !isObject && (value[0] != '[' || len(t.Of) == 0), t.Class == transcode.ErrorValue, t.Class == transcode.Reference:
		return false
	case isObject:
		_ = transcode.Members(value, func(name string, member []byte) error {
			if t.Class == transcode.Map {
				visit(name, t.Of[1], member)
			} else if i := t.FieldIndex(name); i >= 0 {
				visit(name, t.Fields[i].Type, member)
			}

			return nil
		})
	default:
		element := t.Of[0]
		if t.Class == transcode.Map {
			element = &transcode.Type{Class: transcode.Entry, Fields: []transcode.Field{{Name: "key", Type: t.Of[0]}, {Name: "value", Type: t.Of[1]}}}
		}

		_ = transcode.Elements(value, func(value []byte) error {
			visit("", element, value)
			return nil
		})
	}

	return true
}

// derefType returns the element type of a pointer, if a non-nil pointer has the same JSON as its element. Otherwise it returns t.
func derefType(t *transcode.Type) *transcode.Type {
	if t.Class == transcode.Pointer && !t.Of[0].Nullable() {
		return t.Of[0]
	}
	return t
}

// sorted returns the JSON of a value with the entries of each map sorted by their JSON text. Go encodes them in any order, so
// only this form is the same for equal values.
func sorted(t *transcode.Type, value []byte) []byte {
	var children [][]byte
	t = derefType(t)
	if !eachChild(t, value, func(name string, childType *transcode.Type, child []byte) {
		var prefix []byte
		if value[0] == '{' {
			prefix = append(transcode.AppendText(nil, name), ':')
		}
		children = append(children, append(prefix, sorted(childType, child)...))
	}) {
		return value
	}

	if t.Class == transcode.Map {
		slices.SortFunc(children, bytes.Compare)
	}

	return slices.Concat(value[:1], bytes.Join(children, []byte(",")), value[len(value)-1:])
}

// maxMissingPaths is the maximum number of missing fields and elements that missingPaths lists.
const maxMissingPaths = 20

// missingPaths lists the fields and elements that valid JSON omits, or sets to null although they cannot be nil.
func missingPaths(t *transcode.Type, value []byte) string {
	var paths []string
	more := 0
	eachMissing(t, value, "value", func(path string) {
		if len(paths) < maxMissingPaths {
			paths = append(paths, path)
		} else {
			more++
		}
	})

	if more > 0 {
		paths = append(paths, "and "+strconv.Itoa(more)+" more")
	}

	return strings.Join(paths, ", ")
}

// eachMissing calls found with the path of each missing field or element. valuePath is the path of the value itself.
func eachMissing(t *transcode.Type, value []byte, valuePath string, found func(path string)) {
	value = bytes.TrimSpace(value)
	if string(value) == "null" {
		if !t.Nullable() && t.Class != transcode.Slice && t.Class != transcode.Map && t.Class != transcode.Bytes {
			found(valuePath)
		}
		return
	}

	t = derefType(t)
	present := map[int]bool{}
	n := 0
	hasChildren := eachChild(t, value, func(name string, childType *transcode.Type, child []byte) {
		present[t.FieldIndex(name)] = true
		eachMissing(childType, child, valuePath+"."+cmp.Or(name, strconv.Itoa(n)), found)
		n++
	})

	for i, f := range t.Fields {
		if hasChildren && !present[i] {
			found(valuePath + "." + f.Name)
		}
	}
}
