package records

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file walks the JSON of a value along its type, for two purposes: to sort the entries of maps, so that equal values
// have equal JSON, and to find the fields that a put leaves out. A part is here a member or an element, and not a Part.

// eachPart calls do with the members or the elements of valid JSON of a value. An element has no name. It returns false if the
// value has neither.
func eachPart(t *transcode.Type, value []byte, do func(name string, of *transcode.Type, part []byte)) bool {
	switch isObject := value[0] == '{'; {
	case !isObject && (value[0] != '[' || len(t.Of) == 0), t.Class == transcode.ErrorValue, t.Class == transcode.Reference:
		return false
	case isObject:
		_ = transcode.Members(value, func(name string, member []byte) error {
			if t.Class == transcode.Map {
				do(name, t.Of[1], member)
			} else if at := t.FieldIndex(name); at >= 0 {
				do(name, t.Fields[at].Type, member)
			}

			return nil
		})
	default:
		element := t.Of[0]
		if t.Class == transcode.Map {
			element = &transcode.Type{Class: transcode.Entry, Fields: []transcode.Field{{Name: "key", Type: t.Of[0]}, {Name: "value", Type: t.Of[1]}}}
		}

		_ = transcode.Elements(value, func(value []byte) error {
			do("", element, value)
			return nil
		})
	}

	return true
}

// pointedTo returns the type whose JSON a pointer has, unless it is nil.
func pointedTo(t *transcode.Type) *transcode.Type {
	if t.Class == transcode.Pointer && !t.Of[0].Nullable() {
		return t.Of[0]
	}
	return t
}

// sorted returns the JSON of a value with the entries of each map in the order of their texts. Go encodes them in any order, so
// only this form is the same for equal values.
func sorted(t *transcode.Type, value []byte) []byte {
	var parts [][]byte
	t = pointedTo(t)
	if !eachPart(t, value, func(name string, of *transcode.Type, part []byte) {
		var before []byte
		if value[0] == '{' {
			before = append(transcode.AppendText(nil, name), ':')
		}
		parts = append(parts, append(before, sorted(of, part)...))
	}) {
		return value
	}

	if t.Class == transcode.Map {
		slices.SortFunc(parts, bytes.Compare)
	}

	return slices.Concat(value[:1], bytes.Join(parts, []byte(",")), value[len(value)-1:])
}

// mostLacking is how many missing parts of a value are named.
const mostLacking = 20

// lacks names the parts that valid JSON leaves out, or gives as null although they cannot be nil.
func lacks(t *transcode.Type, value []byte) string {
	var paths []string
	more := 0
	eachLacking(t, value, "value", func(path string) {
		if len(paths) < mostLacking {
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

// eachLacking calls found with the paths of those parts. at is the path of the value.
func eachLacking(t *transcode.Type, value []byte, at string, found func(path string)) {
	value = bytes.TrimSpace(value)
	if string(value) == "null" {
		if !t.Nullable() && t.Class != transcode.Slice && t.Class != transcode.Map && t.Class != transcode.Bytes {
			found(at)
		}
		return
	}

	t = pointedTo(t)
	given := map[int]bool{}
	n := 0
	hasParts := eachPart(t, value, func(name string, of *transcode.Type, part []byte) {
		given[t.FieldIndex(name)] = true
		eachLacking(of, part, at+"."+cmp.Or(name, strconv.Itoa(n)), found)
		n++
	})

	for i, f := range t.Fields {
		if hasParts && !given[i] {
			found(at + "." + f.Name)
		}
	}
}
