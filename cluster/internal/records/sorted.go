package records

import (
	"bytes"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// sorted returns the JSON of a value with the entries of each map in the order of their texts. Go encodes them in any order, so
// only this form is the same for equal values. The transcoder has written the JSON, so it is valid.
func sorted(t *transcode.Type, value []byte) []byte {
	var parts [][]byte
	part := func(before []byte, of *transcode.Type, value []byte) error {
		parts = append(parts, append(before, sorted(of, value)...))
		return nil
	}
	switch isObject := value[0] == '{'; {
	case !isObject && value[0] != '[', t.Class == transcode.ErrorValue:
		return value
	case t.Class == transcode.Pointer && !t.Of[0].Nullable():
		return sorted(t.Of[0], value)
	case isObject:
		_ = transcode.Members(value, func(name string, member []byte) error {
			before := append(transcode.AppendText(nil, name), ':')
			if t.Class == transcode.Map {
				return part(before, t.Of[1], member)
			}
			return part(before, t.Fields[t.FieldIndex(name)].Type, member)
		})
	default:
		element := t.Of[0]
		if t.Class == transcode.Map {
			element = &transcode.Type{Class: transcode.Entry, Fields: []transcode.Field{{Name: "key", Type: t.Of[0]}, {Name: "value", Type: t.Of[1]}}}
		}
		_ = transcode.Elements(value, func(value []byte) error { return part(nil, element, value) })
	}
	if t.Class == transcode.Map {
		slices.SortFunc(parts, bytes.Compare)
	}
	return slices.Concat(value[:1], bytes.Join(parts, []byte(",")), value[len(value)-1:])
}
