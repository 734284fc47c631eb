package variable

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Go compiles generic code again in each package that instantiates it, or that can reach it through a field or a method. So the
// non-generic implementations of sets, maps and registers are compiled once, here, for encoded elements. A typed handle
// encodes and decodes at its boundary, and knows its implementation only by an interface that mentions no state type.

// encoding is an element, a key or a value as this build encodes it. Values that this build cannot distinguish have the same
// encoding. If the writer's build has produced different bytes, the state keeps those too: see [crdt.Codec].
//
// The exception is a migrated value. Its encoding contains the value in the earlier versions of its type too, as its writer
// stored them, because a reverse migration may return different bytes at each call. values.go explains what identifies such a
// value.
type encoding string

// bytes returns the encoding without copying it. That is safe because a Codec only reads the bytes.
func (e encoding) bytes() []byte { return unsafe.Slice(unsafe.StringData(string(e)), len(e)) }

// elementType describes how this build reads the elements, keys or values of a variable.
type elementType struct {
	// codec decodes the bytes of any build to this build's encoding. It rejects the same input as the typed codec.
	codec wire.Codec[encoding]
	// listCodec is the variant of codec for lists, which keep only the writer's bytes. Unlike codec, it charges no extra memory
	// to package meter.
	listCodec wire.Codec[encoding]
	// rawCodec leaves the writer's bytes as they are; see [crdt.EncodedCodec].
	rawCodec wire.Codec[string]
	// value decodes bytes to a value of the element's Go type.
	value  func([]byte) (any, error)
	goType reflect.Type
	// recode takes the bytes that any build has written, and appends this build's encoding of them to dst.
	recode func(dst, b []byte) ([]byte, error)
	zero   func() encoding // returns the encoding of the zero value
	scalar bool            // the type has no fields
	mask   func() string   // see mask.go
	// migrated is true if the type may have several versions.
	migrated bool
}

// elementTypeOf wraps a typed codec in an elementType, so that non-generic code can use it without the type parameter.
//
//go:noinline
func elementTypeOf[E any](codec wire.Codec[E]) *elementType {
	recode := func(dst, b []byte) ([]byte, error) {
		// Pointers and Failed report to package meter the memory that the decoder allocates for pointers.
		meter.Pointers[E](b)
		e, err := codec.Decode(b)
		if err != nil {
			meter.Failed[E](b)
			return dst, err
		}

		return codec.Append(dst, e), nil
	}

	t := newElementType(reflect.TypeOf((*E)(nil)).Elem(), recode, func(b []byte) (any, error) { return codec.Decode(b) })
	t.rawCodec = crdt.EncodedCodec(codec)

	t.zero = func() encoding {
		defer ignorePanic() // a reverse migration may panic. The empty encoding is the zero value of the first version
		var zero E
		return encode(codec, zero)
	}

	return t
}

func newElementType(goType reflect.Type, recode func(dst, b []byte) ([]byte, error), decodeValue func([]byte) (any, error)) *elementType {
	migrated := isMigrated(recode)
	decode := func(b []byte) (encoding, error) {
		scratch := wire.NewScratch()
		recoded, err := recode(scratch.Bytes(), b)
		e := encoding(recoded)
		if migrated && !bytes.Equal(recoded, b) {
			e = encoding(wire.WithEarlier(recoded, b))
		}

		scratch.Copy(recoded[:0]) // releases the scratch buffer
		return e, err
	}

	// The decoder of a state charges the size of a string for each element. Readers and views hold the Go type, which may be
	// larger.
	extraSize := max(0, int(goType.Size())-int(unsafe.Sizeof(encoding(""))))

	// decodeAndCharge also reports that difference, and the growth of the encoding, to package meter, which estimates the memory
	// that decoding untrusted bytes takes.
	decodeAndCharge := func(b []byte) (encoding, error) {
		e, err := decode(b)
		meter.Take(b, extraSize+max(0, len(e)-len(b)), 1)
		return e, err
	}

	return &elementType{
		codec:     wire.Codec[encoding]{Append: appendEncoding, Decode: decodeAndCharge},
		listCodec: wire.Codec[encoding]{Append: appendEncoding, Decode: decode},
		value:     decodeValue, goType: goType, recode: recode, scalar: isScalar(goType), migrated: migrated,
		mask: sync.OnceValue(func() string { return string(probeMask(decodeValue, nil)) }),
	}
}

func ignorePanic() { _ = recover() }

func appendEncoding(b []byte, e encoding) []byte { return append(b, e...) }

func isScalar(t reflect.Type) bool {
	return t.Kind() <= reflect.Complex128 || t.Kind() == reflect.String
}

// print formats an encoding as the value that it encodes.
func (t *elementType) print(e encoding) string {
	v, _ := t.value(e.bytes()) // it has been decoded before
	return fmt.Sprint(v)
}

// maxPrintedItems is the number of elements of a state that are printed, as in package crdt.
const maxPrintedItems = 16

// printItems formats at most maxPrintedItems of the items.
func printItems[T any](items iter.Seq[T], print func(T) string) string {
	var printed []string
	for item := range items {
		if len(printed) == maxPrintedItems {
			printed = append(printed, "…")
			break
		}
		printed = append(printed, print(item))
	}

	return "[" + strings.Join(printed, " ") + "]"
}

//go:noinline
func encode[E any](codec wire.Codec[E], e E) encoding {
	scratch := wire.NewScratch()
	b := codec.Append(scratch.Bytes(), e)
	encoded := encoding(b)
	scratch.Copy(b[:0]) // releases the scratch buffer
	return encoded
}

//go:noinline
func encodeAll[E any](codec wire.Codec[E], elements []E) []encoding {
	all := make([]encoding, len(elements))
	for i, e := range elements {
		all[i] = encode(codec, e)
	}
	return all
}

// decode reads an encoding that a state holds. That cannot fail, because the codec has produced the encoding.
func decode[E any](codec wire.Codec[E], e encoding) E {
	v, _ := codec.Decode(e.bytes())
	return v
}

//go:noinline
func decodeAll[E any](codec wire.Codec[E], encodings []encoding) []E {
	if len(encodings) == 0 {
		return nil
	}

	all := make([]E, len(encodings))
	for i, e := range encodings {
		all[i] = decode(codec, e)
	}

	return all
}

// decodeEach decodes lazily, while the caller iterates, and therefore outside of the replica's lock.
//
//go:noinline
func decodeEach[E any](codec wire.Codec[E], encodings []encoding) iter.Seq[E] {
	return func(yield func(E) bool) {
		for _, e := range encodings {
			if !yield(decode(codec, e)) {
				return
			}
		}
	}
}

// encodedImpl is the lattice of a variable that holds encodings, as its typed handle sees it. The elements are those that
// dataflow graphs see: for a map, its entries.
type encodedImpl interface {
	wire.Lattice
	// declared returns the name of the type in package crdt, and the typed codecs: a wire.Codec, or an entryCodec.
	declared() (name string, codecs any)
	// joinAndDiff implements MoveSource.joinAndDiff (move.go).
	joinAndDiff(h base, dest wire.Object, delta []byte, report func(e encoding, weight int, timestamp int64)) error
}

// collectionImpl is the non-generic implementation of a set or a map.
type collectionImpl interface {
	encodedImpl
	watch(ctx context.Context, h base, cursor *Cursor) iter.Seq2[Change[encoding], error]
}

// declared implements encodedImpl.
func (t *typedLattice[L, O]) declared() (name string, codecs any) { return t.name, t.codecs }

// Codecs returns the typed codecs of a state that holds encodings, and otherwise nil. Package cluster/internal/front, which
// serves variables as JSON, learns the types from them.
func (o *object[L, O]) Codecs() any { return o.lattice.codecs }

// implOf returns the implementation of a handle's variable on this node, and its typed codecs. It fails with a
// *typeMismatchError unless the variable was declared as the type crdt.<name>, with codecs of type C.
//
//go:noinline
func implOf[L encodedImpl, C any](h base, name string) (l L, codecs C, err error) {
	hosted, err := hostedLattice(h)
	if err != nil {
		return l, codecs, err
	}

	l, codecs, ok := implAs[L, C](hosted)
	if ok {
		if declaredName, _ := l.declared(); declaredName == name {
			return l, codecs, nil
		}
	}

	return l, codecs, &typeMismatchError{h.id, stateName(name, reflect.TypeOf((*C)(nil)).Elem()), stateType(hosted)}
}

// implAs returns a lattice as an L, if it is one and its typed codecs are a C.
func implAs[L encodedImpl, C any](lattice wire.Lattice) (l L, codecs C, ok bool) {
	l, ok = lattice.(L)
	if ok {
		_, typed := l.declared()
		codecs, ok = typed.(C)
	}

	return l, codecs, ok
}

// stateName returns the name of the state type for a declaration. It takes the type arguments from the type of the codecs.
func stateName(name string, codecs reflect.Type) string {
	_, arguments, _ := strings.Cut(codecs.String(), "[")
	return "*crdt." + name + "[" + arguments
}
