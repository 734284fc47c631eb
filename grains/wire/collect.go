package wire

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file has the helpers with which generated codecs write nested messages and maps, and clone slices, maps and pointers. A
// map is written sorted by its encoded keys, so equal maps give equal bytes. Calls within one silo pass clones in place of
// encodings, so a clone must equal the result of decoding: an empty slice or map becomes nil.

// AppendElement appends v as a length-delimited field, even when its encoding is empty.
func AppendElement[T any](b []byte, n protowire.Number, v T, put func([]byte, T) []byte) []byte {
	b = protowire.AppendTag(b, n, protowire.BytesType)
	return Sealed(put(append(b, 0), v), len(b)+1)
}

// DecodeMessage reads a length-delimited field.
func DecodeMessage[T any](f Field, decode func([]byte) (T, error)) (v T, err error) {
	m, err := f.Bytes()
	if err != nil {
		return v, err
	}
	return decode(m)
}

// FillArray copies decoded elements into an array, which is passed as the slice dest. If src is empty, as when an older sender
// lacks the field, the array stays zero.
func FillArray[T any](dest, src []T) error {
	if len(src) == 0 {
		return nil
	}
	if len(src) != len(dest) {
		return fmt.Errorf("%d elements where %d are expected", len(src), len(dest))
	}

	copy(dest, src)
	return nil
}

// AppendMap appends each entry as a message with a key (field 1) and a value (field 2), both of which are always present. The
// entries are sorted by their encoded keys.
func AppendMap[K comparable, V any](b []byte, n protowire.Number, v map[K]V, appendKey func([]byte, K) []byte, appendValue func([]byte, V) []byte) []byte {
	if len(v) == 0 {
		return b
	}

	if len(v) == 1 {
		for k, e := range v {
			b = append(protowire.AppendTag(b, n, protowire.BytesType), 0)
			entryStart := len(b)
			b = Sealed(appendKey(append(b, 1<<3|2, 0), k), entryStart+2)
			b = Sealed(appendValue(append(b, 2<<3|2, 0), e), len(b)+2)
			b = Sealed(b, entryStart)
		}

		return b
	}

	type entry struct {
		key      K
		from, to int // bounds of the encoded key in arena
	}

	s := NewScratch()
	arena := s.Bytes()
	entries := make([]entry, 0, len(v))
	for k := range v {
		from := len(arena)
		arena = appendKey(arena, k)
		entries = append(entries, entry{k, from, len(arena)})
	}

	slices.SortFunc(entries, func(x, y entry) int { return bytes.Compare(arena[x.from:x.to], arena[y.from:y.to]) })
	for _, e := range entries {
		b = append(protowire.AppendTag(b, n, protowire.BytesType), 0)
		entryStart := len(b)
		b = AppendText(append(b, 1<<3|2), arena[e.from:e.to])
		b = Sealed(appendValue(append(b, 2<<3|2, 0), v[e.key]), len(b)+2)
		b = Sealed(b, entryStart)
	}

	s.release(arena)
	return b
}

// CloneSlice copies a slice. clone copies an element, and is nil if elements are immutable. An empty slice becomes nil, as it
// does in a call to another silo.
func CloneSlice[S ~[]T, T any](v S, clone func(T) T) S {
	if len(v) == 0 {
		return nil
	}

	c := make(S, len(v))
	copy(c, v)
	if clone != nil {
		for i := range c {
			c[i] = clone(c[i])
		}
	}

	return c
}

// CloneMap copies a map. clone copies a value, and is nil if values are immutable.
func CloneMap[M ~map[K]V, K comparable, V any](v M, clone func(V) V) M {
	if len(v) == 0 {
		return nil
	}

	c := make(M, len(v))
	for k, e := range v {
		if clone != nil {
			e = clone(e)
		}
		c[k] = e
	}

	return c
}

// ClonePointer copies the value that v points to. clone makes a deep copy of that value, and is nil if it is immutable.
func ClonePointer[T any](v *T, clone func(T) T) *T {
	if v == nil {
		return nil
	}

	c := *v
	if clone != nil {
		c = clone(c)
	}

	return &c
}
