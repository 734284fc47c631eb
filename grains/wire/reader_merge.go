package wire

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// A message may hold the same field several times. Protobuf merges the occurrences of a submessage, and for a number or a string
// the last occurrence wins. Generated decoders decode each later occurrence into the result of the earlier ones. The functions
// here do the same for values that are not structs. In their exported names, Part means an occurrence.

// ReadPart reads a message that has a single value in field 1, as Put… writes it. v is the result of earlier occurrences, and is
// returned if this occurrence lacks the field.
func ReadPart[T any](r *Reader, v T, decode func([]byte) (T, error)) T {
	m := r.Message()
	if r.err != nil {
		return v
	}

	next, err := decode(m)
	if err != nil {
		r.Fail(err)
		return v
	}

	if !hasFieldOne(m) {
		return v
	}

	return next
}

// hasFieldOne reports whether a well-formed message has field 1.
func hasFieldOne(m []byte) bool {
	for len(m) > 0 {
		if m[0] < 0x80 && m[0]>>3 == 1 {
			return true
		}

		number, _, n := protowire.ConsumeField(m)
		if n < 0 || number == 1 {
			return n >= 0
		}

		m = m[n:]
	}

	return false
}

// TimePart is like Time, for a field that may occur repeatedly. v is the result of the earlier occurrences.
func (r *Reader) TimePart(v time.Time) time.Time {
	m := r.Message()
	if r.err != nil {
		return v
	}

	t, err := decodeTimestamp(m, v)
	r.Fail(err)
	return t
}

// ReadTime is ReadPart for a time.
func ReadTime(r *Reader, v time.Time) time.Time {
	return ReadPart(r, v, func(m []byte) (time.Time, error) { return consumeTime(m, v) })
}

func consumeTime(b []byte, v time.Time) (time.Time, error) {
	for r := NewReader(b, bytesFirst); ; {
		switch r.Next() {
		case 0:
			if r.err != nil {
				return time.Time{}, r.err
			}
			return v, nil
		case bytesFirst[0].Tag:
			v = r.TimePart(v)
		default:
			r.Skip()
		}
	}
}

// maxMergedBytes limits the size of a map's key or value that is concatenated from several occurrences. The occurrences of a nested
// map are concatenated again at each level, which must not cost much more than a single level does.
const maxMergedBytes = 64 << 10

// mergedField is the key or the value of a map's entry, merged from all occurrences of its field.
type mergedField struct {
	b           []byte
	occurrences int
}

// add appends one more occurrence. In protobuf, concatenating encodings merges their values.
func (f *mergedField) add(r *Reader) {
	m := r.Message()
	f.occurrences++
	switch {
	case f.occurrences == 1:
		f.b = m
		return
	case len(f.b)+len(m) > maxMergedBytes:
		r.Refuse("the parts of a key or a value are too large to be joined")
		return
	case f.occurrences == 2: // f.b still aliases the message, so it is copied
		meter.Refuse(m) // a dry run (decode_limits.go) could not measure the memory of what is decoded from the copy, so it fails
		f.b = append(make([]byte, 0, 2*(len(f.b)+len(m))), f.b...)
	}

	f.b = append(f.b, m...)
}
