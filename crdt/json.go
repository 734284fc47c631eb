package crdt

import (
	"encoding/json"
	"strconv"
)

// MarshalJSON writes the value. The output is for display only, and cannot be decoded.
func (c *Counter) MarshalJSON() ([]byte, error) {
	return strconv.AppendInt(nil, c.Value(), 10), nil
}

// MarshalJSON writes the elements as an array, in the order of All.
func (s *Set[E]) MarshalJSON() ([]byte, error) { return marshalItems(s.All()) }

// MarshalJSON writes the value, or null if there is none.
func (r *Register[V]) MarshalJSON() ([]byte, error) {
	v, ok := r.Get()
	if !ok {
		return []byte("null"), nil
	}
	return json.Marshal(v)
}

// MarshalJSON writes an array of objects with key and value, sorted by the bytes of the keys. It encodes and sorts
// the keys.
func (m *RegisterMap[K, V]) MarshalJSON() ([]byte, error) {
	if !m.IsEmpty() {
		mustHaveCodec(m.keys)
	}
	return marshalPairs(m.All())
}
