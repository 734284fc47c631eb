package crdt

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"sync"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// Two builds of a program may have different fields in the type of an element, key or value. A state preserves the writer's raw
// bytes whenever this build would encode the value differently. Encodings, hashes and digests use those bytes. Readers get the
// value as this build decodes it. As long as every value re-encodes to the same bytes, no raw bytes are stored. Operations such
// as SetOp take effect on the raw bytes too, so each silo that applies the ledger produces the same delta, whatever its build.

// rawBytes holds the original bytes of a value that this build would encode differently. It is immutable.
type rawBytes struct {
	bytes       string
	undecodable bool // this build cannot decode them
}

// isUndecodable reports whether this build cannot decode the bytes. w may be nil.
func (w *rawBytes) isUndecodable() bool { return w != nil && w.undecodable }

func (w *rawBytes) equal(o *rawBytes) bool {
	return w == o || w != nil && o != nil && w.bytes == o.bytes
}

// withRaw is a decoded value v. If this build would not encode v to the bytes that it was read from, raw has those bytes.
// Otherwise the bytes are canonical for this build, and raw is nil. If this build cannot decode the bytes, v is zero, and
// readers do not see the value.
type withRaw[V any] struct {
	v   V
	raw *rawBytes
}

// canonical wraps a value that this build encodes to the bytes that its writer produced, so it needs no raw bytes.
func canonical[V any](v V) withRaw[V] { return withRaw[V]{v: v} }

func (k withRaw[V]) append(b []byte, codec Codec[V]) []byte {
	if k.raw != nil {
		return append(b, k.raw.bytes...)
	}
	return codec.Append(b, k.v)
}

// appendField appends the value as a field of a message.
func (k withRaw[V]) appendField(b []byte, num protowire.Number, codec Codec[V]) []byte {
	return appendNested(b, num, func(b []byte) []byte { return k.append(b, codec) })
}

// rawEntryBytes is the memory that is reported to package meter for recording the bytes of one dot's value, and errorBytes the
// memory for the error of an undecodable value.
const rawEntryBytes, errorBytes = 160, 256

var scratch = sync.Pool{New: func() any { return new([]byte) }}

// decodeWithRaw decodes a value, and re-encodes it to see whether its raw bytes must be preserved. It fails only for bytes that
// no build of the program can have written.
func decodeWithRaw[V any](codec Codec[V], raw []byte) (withRaw[V], error) {
	meter.Pointers[V](raw)
	v, err := codec.Decode(raw)
	switch {
	case err != nil && mayBeFromOtherBuild(raw, err):
		meter.Failed[V](raw)
		meter.Take(raw, 1, 2*rawEntryBytes+errorBytes)
		return withRaw[V]{raw: &rawBytes{string(raw), true}}, nil
	case err != nil:
		return withRaw[V]{}, err
	case codec.Append == nil:
		return canonical(v), nil
	}

	buffer := scratch.Get().(*[]byte)
	reencoded := codec.Append((*buffer)[:0], v)
	same := bytes.Equal(reencoded, raw)

	if cap(reencoded) <= 64<<10 {
		*buffer = reencoded
	}

	scratch.Put(buffer)
	if same {
		return canonical(v), nil
	}

	meter.Take(raw, 1, 2*rawEntryBytes)
	return withRaw[V]{v, &rawBytes{bytes: string(raw)}}, nil
}

// mayBeFromOtherBuild reports whether a codec may have refused bytes because another build wrote them. The answer must not depend on
// the fields that this build knows, because all silos must accept the same operations.
func mayBeFromOtherBuild(raw []byte, err error) bool {
	var other interface{ DependsOnBuild() }
	if !errors.As(err, &other) {
		return false
	}

	for len(raw) > 0 {
		_, typ, n := protowire.ConsumeField(raw)
		if n < 0 || typ == protowire.StartGroupType {
			return false
		}
		raw = raw[n:]
	}

	return true
}

// readWithRaw reads a length-delimited field, and decodes it with codec.
func readWithRaw[V any](r *reader, codec Codec[V]) (k withRaw[V]) {
	raw := r.bytes()
	if r.err != nil {
		return k
	}

	meter.Take(raw, 1, unsafe.Sizeof(k))
	k, err := decodeWithRaw(codec, raw)
	if err != nil {
		r.failWith(err, fmt.Sprintf("field %d", r.num))
	}

	return k
}

func codecWithRaw[V any](codec Codec[V]) Codec[withRaw[V]] {
	return Codec[withRaw[V]]{
		Append: func(b []byte, k withRaw[V]) []byte { return k.append(b, codec) },
		Decode: func(b []byte) (withRaw[V], error) { return decodeWithRaw(codec, b) },
	}
}

// EncodedCodec returns a Codec for values of V in their encoded form. It leaves the bytes unchanged, and rejects bytes that a
// state would reject as a V. An operation that is decoded with it has the same effect in every build of a program.
func EncodedCodec[V any](codec Codec[V]) Codec[string] {
	return Codec[string]{
		Append: appendString,
		Decode: func(b []byte) (string, error) {
			if err := validateEncoded(codec, b); err != nil {
				return "", err
			}
			return string(b), nil
		},
	}
}

func appendString(b []byte, s string) []byte { return append(b, s...) }

// validateEncoded returns the error that decodeWithRaw would return. It reports the value's memory to package meter, because a
// state is going to hold the value.
func validateEncoded[V any](codec Codec[V], raw []byte) error {
	meter.Pointers[V](raw)
	v, err := codec.Decode(raw)
	if err != nil {
		if !mayBeFromOtherBuild(raw, err) {
			return err
		}
		meter.Failed[V](raw)
		meter.Take(raw, 1, errorBytes)
	}

	meter.Take(raw, 1, unsafe.Sizeof(v))
	return nil
}

// compareCompleteness orders two encodings of the value of one dot. They differ if a replica that runs an older release of
// Martinelli has dropped fields from one of them. The longer encoding is the more complete one, and wins.
func compareCompleteness(a, b []byte) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), bytes.Compare(a, b))
}

// compareValues orders two values that have the same timestamp and writer, by their bytes. A value should win over a copy of itself
// that has lost an added field. Byte order alone would not ensure this if a nested length takes two bytes. So values of 128 bytes
// or more are ordered by their lengths first.
func compareValues[V any](codec Codec[V], a, b withRaw[V]) int {
	mustHaveCodec(codec)
	x, y := a.append(nil, codec), b.append(nil, codec)
	if max(len(x), len(y)) >= 0x80 {
		return compareCompleteness(x, y)
	}

	return bytes.Compare(x, y)
}
