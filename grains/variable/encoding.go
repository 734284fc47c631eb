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

// Go compiles generic code again in each package that instantiates it, or that can reach it through a field or a method. So
// the engines of sets, maps and registers are compiled once, here, for encoded elements. A typed handle encodes and decodes at
// its edge, and knows its engine only by an interface that names no state.

// encoding is an element, a key or a value as this build encodes it. Values that this build cannot tell apart have one
// encoding. If the writer's build has made other bytes, the state keeps those too: see [crdt.Codec].
//
// The exception is a migrated value. Its encoding has the earlier versions as its writer stored them, because a migration's
// way back may return other bytes at each call. See values.go for what identifies such a value.
type encoding string

// bytes returns the encoding without a copy. A Codec only reads them.
func (e encoding) bytes() []byte { return unsafe.Slice(unsafe.StringData(string(e)), len(e)) }

// elementType is how this build reads the elements, keys or values of a variable.
type elementType struct {
	// codec decodes the bytes of any build to this build's encoding. It refuses what the typed codec refuses.
	codec wire.Codec[encoding]
	// listed is codec for lists, which keep only the writer's bytes. Unlike codec, it charges no extra memory to package meter.
	listed wire.Codec[encoding]
	// written leaves the writer's bytes as they are; see [crdt.EncodedCodec].
	written wire.Codec[string]
	// value decodes to the type itself.
	value func([]byte) (any, error)
	of    reflect.Type
	// recode appends this build's encoding of what any build has written.
	recode func(to, b []byte) ([]byte, error)
	zero   func() encoding // of the zero value
	scalar bool            // the type has no fields
	mask   func() string   // see mask.go
	// migrated says that the type may have several versions.
	migrated bool
}

// elementTypeOf wraps a typed codec in an elementType, so that engines can use it without the type parameter.
//
//go:noinline
func elementTypeOf[E any](codec wire.Codec[E]) *elementType {
	recode := func(to, b []byte) ([]byte, error) {
		meter.Pointers[E](b)
		e, err := codec.Decode(b)
		if err != nil {
			meter.Failed[E](b)
			return to, err
		}

		return codec.Append(to, e), nil
	}

	t := newElementType(reflect.TypeOf((*E)(nil)).Elem(), recode, func(b []byte) (any, error) { return codec.Decode(b) })
	t.written = crdt.EncodedCodec(codec)

	t.zero = func() encoding {
		defer ignorePanic() // of a migration's way back. No bytes are the zero of the first version
		var zero E
		return encode(codec, zero)
	}

	return t
}

func newElementType(of reflect.Type, recode func(to, b []byte) ([]byte, error), value func([]byte) (any, error)) *elementType {
	migrated := isMigrated(recode)
	decode := func(b []byte) (encoding, error) {
		scratch := wire.NewScratch()
		again, err := recode(scratch.Bytes(), b)
		e := encoding(again)
		if migrated && !bytes.Equal(again, b) {
			e = encoding(wire.WithEarlier(again, b))
		}

		scratch.Copy(again[:0]) // gives it back
		return e, err
	}

	// The decoder of a state counts the size of a string for each element. Readers and views hold the type, which may be larger.
	beyond := max(0, int(of.Size())-int(unsafe.Sizeof(encoding(""))))

	// counted also charges a trial of package meter for that difference, and for what the encoding has grown by.
	counted := func(b []byte) (encoding, error) {
		e, err := decode(b)
		meter.Take(b, beyond+max(0, len(e)-len(b)), 1)
		return e, err
	}

	return &elementType{
		codec:  wire.Codec[encoding]{Append: appendEncoding, Decode: counted},
		listed: wire.Codec[encoding]{Append: appendEncoding, Decode: decode},
		value:  value, of: of, recode: recode, scalar: isScalar(of), migrated: migrated,
		mask: sync.OnceValue(func() string { return string(probeMask(value, nil)) }),
	}
}

func ignorePanic() { _ = recover() }

func appendEncoding(b []byte, e encoding) []byte { return append(b, e...) }

func isScalar(t reflect.Type) bool {
	return t.Kind() <= reflect.Complex128 || t.Kind() == reflect.String
}

// print prints an encoding as its value.
func (t *elementType) print(e encoding) string {
	v, _ := t.value(e.bytes()) // it has been decoded before
	return fmt.Sprint(v)
}

// printedItems is how many elements of a state are printed, as in package crdt.
const printedItems = 16

// printed prints the first of some items.
func printed[T any](items iter.Seq[T], print func(T) string) string {
	var shown []string
	for item := range items {
		if len(shown) == printedItems {
			shown = append(shown, "…")
			break
		}
		shown = append(shown, print(item))
	}

	return "[" + strings.Join(shown, " ") + "]"
}

//go:noinline
func encode[E any](codec wire.Codec[E], e E) encoding {
	scratch := wire.NewScratch()
	b := codec.Append(scratch.Bytes(), e)
	encoded := encoding(b)
	scratch.Copy(b[:0]) // gives it back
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

// decode reads an encoding that a state holds. That cannot fail, because the codec has made the encoding.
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

// decodeEach decodes while the reader goes through the encodings, and so outside of the replica's lock.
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

// engine is the lattice of a variable that holds encodings, as its typed handle sees it. The elements are those that graphs
// see: for a map, its entries.
type engine interface {
	wire.Lattice
	// declared returns the name of the type in package crdt, and the typed codecs: a wire.Codec, or an entryCodec.
	declared() (name string, codecs any)
	// trace is that of [MoveSource].
	trace(h base, into wire.Object, delta []byte, tell func(e encoding, weight int, at int64)) error
}

// collectionEngine is the engine of a set or a map.
type collectionEngine interface {
	engine
	watch(ctx context.Context, h base, at *Cursor) iter.Seq2[Change[encoding], error]
}

// declared implements engine.
func (t *typed[L, O]) declared() (name string, codecs any) { return t.name, t.codecs }

// Codecs returns the typed codecs of a state that holds encodings, and else nil. Package cluster/internal/front learns the
// types from them.
func (o *object[L, O]) Codecs() any { return o.of.codecs }

// engineOf returns the engine of a handle's variable on this node, and its typed codecs. It fails with an *otherType unless
// the variable was declared as the type crdt.<name>, with codecs of type C.
//
//go:noinline
func engineOf[L engine, C any](h base, name string) (l L, codecs C, err error) {
	hosted, err := hostedLattice(h)
	if err != nil {
		return l, codecs, err
	}

	l, codecs, ok := engineAs[L, C](hosted)
	if ok {
		if its, _ := l.declared(); its == name {
			return l, codecs, nil
		}
	}

	return l, codecs, &otherType{h.id, stateName(name, reflect.TypeOf((*C)(nil)).Elem()), stateType(hosted)}
}

// engineAs returns a lattice as an engine, if it is an L and its typed codecs are a C.
func engineAs[L engine, C any](lattice wire.Lattice) (l L, codecs C, ok bool) {
	l, ok = lattice.(L)
	if ok {
		_, typed := l.declared()
		codecs, ok = typed.(C)
	}

	return l, codecs, ok
}

// stateName names the type of states that a declaration stands for: it has the type arguments of the codecs.
func stateName(name string, codecs reflect.Type) string {
	_, arguments, _ := strings.Cut(codecs.String(), "[")
	return "*crdt." + name + "[" + arguments
}
