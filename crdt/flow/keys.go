package flow

import "reflect"

// If elements contain a slice, a map, a pointer, a time or a float, == cannot tell whether two of them have the same encoding. So
// Go maps use the encoding of such an element as its key. The boxed codec of these elements has a Clone, and the codec of other
// elements has none.

// boxedFor completes the boxed codec of a type, which takes its elements as interface values. mutable is true if the typed
// codec has a Clone.
func boxedFor(c codec, typ reflect.Type, mutable bool) codec {
	if mutable || needsEncodedKey(typ) {
		c.Clone = func(e any) any { return elementOf(c, keyOf(c, e)) }
	}
	return c
}

func needsEncodedKey(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Slice, reflect.Map, reflect.Pointer, reflect.Float32, reflect.Float64:
		return true
	case reflect.Array:
		return needsEncodedKey(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if needsEncodedKey(t.Field(i).Type) {
				return true
			}
		}
	}

	return false
}

func keyedByEncoding(c codec) bool { return c.Clone != nil }

// keyOf returns the key that represents an element in a Go map. Two elements are equal if their keys are equal.
func keyOf(c codec, e any) any {
	if keyedByEncoding(c) {
		return string(c.Append(nil, e))
	}
	return e
}

// elementOf reverses keyOf. The caller owns the result.
func elementOf(c codec, key any) any {
	if !keyedByEncoding(c) {
		return key
	}
	e, _ := c.Decode([]byte(key.(string))) // it was decoded from a batch, or mustBeReadable has checked it
	return e
}

// Key returns the key that represents an element of the node in a Go map. It is meant for hosts.
func (b Bound) Key(element any) any { return keyOf(*b.boxed, element) }
