package flow

import "reflect"

// A record is an element that contains a slice, a map, a pointer, a time or a float. == cannot tell whether two records have the
// same encoding, so Go maps hold a record by its encoding. The boxed codec of records has a Clone, and the codec of other
// elements has none.

// boxedFor completes the boxed codec of a type. mutable reports whether the typed codec has a Clone.
func boxedFor(c codec, typ reflect.Type, mutable bool) codec {
	if mutable || isRecord(typ) {
		c.Clone = func(e any) any { return elementOf(c, keyOf(c, e)) }
	}
	return c
}

func isRecord(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice, reflect.Map, reflect.Pointer, reflect.Float32, reflect.Float64:
		return true
	case reflect.Array:
		return isRecord(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if isRecord(t.Field(i).Type) {
				return true
			}
		}
	}

	return false
}

func holdsRecords(c codec) bool { return c.Clone != nil }

// keyOf returns the key that represents an element in a Go map. Two elements are equal if their keys are equal.
func keyOf(c codec, e any) any {
	if holdsRecords(c) {
		return string(c.Append(nil, e))
	}
	return e
}

// elementOf reverses keyOf. The caller owns the result.
func elementOf(c codec, key any) any {
	if !holdsRecords(c) {
		return key
	}
	e, _ := c.Decode([]byte(key.(string))) // it was decoded from a batch, or mustBeReadable has checked it
	return e
}

// Key returns the key that represents an element of the node in a Go map. It is meant for hosts.
func (b Bound) Key(element any) any { return keyOf(*b.boxed, element) }
