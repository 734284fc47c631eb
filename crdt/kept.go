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

// Two builds of a program may have different fields in the type of an element, key or value. A state keeps the bytes that the
// writer made whenever this build would encode the value otherwise. Encodings, hashes and digests use those bytes. Readers
// get the value as this build decodes it. While every value encodes back to the same bytes, nothing is kept.
// Operations take effect on those bytes too, so the ledgers of all builds make the same delta.

// written is the bytes of a value that this build does not encode back. It is never changed.
type written struct {
	bytes  string
	hidden bool // this build cannot decode them
}

func (w *written) hides() bool { return w != nil && w.hidden }

func (w *written) equal(o *written) bool { return w == o || w != nil && o != nil && w.bytes == o.bytes }

// kept is a decoded value v. If this build would not encode v to the bytes that it was read from, as has those bytes.
// Otherwise as is nil, and the value is called plain. If this build cannot decode the bytes, v is zero, and the value is
// called hidden.
type kept[V any] struct {
	v  V
	as *written
}

func plain[V any](v V) kept[V] { return kept[V]{v: v} }

func (k kept[V]) append(b []byte, codec Codec[V]) []byte {
	if k.as != nil {
		return append(b, k.as.bytes...)
	}
	return codec.Append(b, k.v)
}

// field appends the value as a field of a message.
func (k kept[V]) field(b []byte, num protowire.Number, codec Codec[V]) []byte {
	return appendNested(b, num, func(b []byte) []byte { return k.append(b, codec) })
}

// noteBytes is what package meter counts for recording the bytes of one dot's value, and errorBytes what it counts for the
// error of decoding a hidden value.
const noteBytes, errorBytes = 160, 256

var scratch = sync.Pool{New: func() any { return new([]byte) }}

// keep decodes a value, and encodes it again to see whether its bytes must be kept. It fails only for bytes that no build of
// the program can have written.
func keep[V any](codec Codec[V], raw []byte) (kept[V], error) {
	meter.Pointers[V](raw)
	v, err := codec.Decode(raw)
	switch {
	case err != nil && ofAnotherBuild(raw, err):
		meter.Failed[V](raw)
		meter.Take(raw, 1, 2*noteBytes+errorBytes)
		return kept[V]{as: &written{string(raw), true}}, nil
	case err != nil:
		return kept[V]{}, err
	case codec.Append == nil:
		return plain(v), nil
	}

	buffer := scratch.Get().(*[]byte)
	again := codec.Append((*buffer)[:0], v)
	same := bytes.Equal(again, raw)

	if cap(again) <= 64<<10 {
		*buffer = again
	}

	scratch.Put(buffer)
	if same {
		return plain(v), nil
	}

	meter.Take(raw, 1, 2*noteBytes)
	return kept[V]{v, &written{bytes: string(raw)}}, nil
}

// ofAnotherBuild says whether a codec may have refused bytes because another build wrote them. The answer must not depend on
// the fields that this build knows, because all silos must accept the same operations.
func ofAnotherBuild(raw []byte, err error) bool {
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

// readKept reads a length-delimited field by a codec.
func readKept[V any](r *reader, codec Codec[V]) (k kept[V]) {
	raw := r.bytes()
	if r.err != nil {
		return k
	}

	meter.Take(raw, 1, unsafe.Sizeof(k))
	k, err := keep(codec, raw)
	if err != nil {
		r.failWith(err, fmt.Sprintf("field %d", r.num))
	}

	return k
}

func keptCodec[V any](codec Codec[V]) Codec[kept[V]] {
	return Codec[kept[V]]{
		Append: func(b []byte, k kept[V]) []byte { return k.append(b, codec) },
		Decode: func(b []byte) (kept[V], error) { return keep(codec, b) },
	}
}

// EncodedCodec is the Codec of the encodings of V. It leaves bytes as they are, and refuses those that a state would
// refuse as a V. An operation that is decoded with it has the same effect in every build of a program.
func EncodedCodec[V any](codec Codec[V]) Codec[string] {
	return Codec[string]{
		Append: appendString,
		Decode: func(b []byte) (string, error) {
			if err := acceptable(codec, b); err != nil {
				return "", err
			}
			return string(b), nil
		},
	}
}

func appendString(b []byte, s string) []byte { return append(b, s...) }

// acceptable returns the error that keep would return. It reports the value's memory to package meter, because a state is
// going to hold the value.
func acceptable[V any](codec Codec[V], raw []byte) error {
	meter.Pointers[V](raw)
	v, err := codec.Decode(raw)
	if err != nil {
		if !ofAnotherBuild(raw, err) {
			return err
		}
		meter.Failed[V](raw)
		meter.Take(raw, 1, errorBytes)
	}

	meter.Take(raw, 1, unsafe.Sizeof(v))
	return nil
}

// compareFullness orders two encodings of what one dot supports. They differ if an earlier release has dropped fields from
// one of them. The longer one wins.
func compareFullness(a, b []byte) int {
	return cmp.Or(cmp.Compare(len(a), len(b)), bytes.Compare(a, b))
}

// compareValues orders two values that have one stamp, by their bytes. A value should win over a copy of itself that has
// lost an added field. The order of bytes would not give that where a nested length takes two bytes. So values of 128 bytes
// or more are ordered by their lengths first.
func compareValues[V any](codec Codec[V], a, b kept[V]) int {
	mustHave(codec)
	x, y := a.append(nil, codec), b.append(nil, codec)
	if max(len(x), len(y)) >= 0x80 {
		return compareFullness(x, y)
	}

	return bytes.Compare(x, y)
}
