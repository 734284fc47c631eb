package flow

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file has the two composite elements, Pair and Entry, and their codecs. Both are encoded as two protobuf fields of
// bytes, and the decoder accepts only the shortest form.

// Pair is an element of two parts.
type Pair[A, B any] struct {
	A A
	B B
}

// Entry is an element with a key. Families of variables and folds over groups have such elements.
type Entry[K, V any] struct {
	Key   K
	Value V
}

// PairCodec returns the codec of pairs whose parts have codecs a and b. It is meant for generated code.
//
//go:noinline
func PairCodec[A, B any](a crdt.Codec[A], b crdt.Codec[B]) crdt.Codec[Pair[A, B]] {
	c := crdt.Codec[Pair[A, B]]{
		Append: func(buf []byte, p Pair[A, B]) []byte { return appendTwo(buf, p.A, p.B, a, b) },
		Decode: func(buf []byte) (p Pair[A, B], err error) {
			p.A, p.B, err = decodeTwo("pair", buf, a, b)
			return p, err
		},
	}

	if a.Clone != nil || b.Clone != nil {
		c.Clone = func(p Pair[A, B]) Pair[A, B] { return Pair[A, B]{a.Copy(p.A), b.Copy(p.B)} }
	}

	return c
}

// EntryCodec returns the codec of entries whose key and value have codecs k and v. It is meant for generated code.
// The feed of a family encodes its elements with it.
//
//go:noinline
func EntryCodec[K, V any](k crdt.Codec[K], v crdt.Codec[V]) crdt.Codec[Entry[K, V]] {
	c := crdt.Codec[Entry[K, V]]{
		Append: func(buf []byte, e Entry[K, V]) []byte { return appendTwo(buf, e.Key, e.Value, k, v) },
		Decode: func(buf []byte) (e Entry[K, V], err error) {
			e.Key, e.Value, err = decodeTwo("entry", buf, k, v)
			return e, err
		},
	}

	if k.Clone != nil || v.Clone != nil {
		c.Clone = func(e Entry[K, V]) Entry[K, V] { return Entry[K, V]{k.Copy(e.Key), v.Copy(e.Value)} }
	}

	return c
}

// appendTwo writes two fields of bytes, both always present.
//
//pb:message Pair - 1=first,type=bytes 2=second,type=bytes
func appendTwo[A, B any](buf []byte, x A, y B, a crdt.Codec[A], b crdt.Codec[B]) []byte {
	start := len(buf) + shortHeader
	buf = endField(a.Append(append(buf, tagFirst, 0), x), start)
	start = len(buf) + shortHeader
	return endField(b.Append(append(buf, tagSecond, 0), y), start)
}

const (
	tagFirst  = 1<<3 | byte(protowire.BytesType)
	tagSecond = 2<<3 | byte(protowire.BytesType)
	// shortHeader is a tag, and a length below 128.
	shortHeader = 2
)

// endField fills in the length of the field whose content is b[start:] and follows a short header. It widens the header if
// necessary.
func endField(b []byte, start int) []byte {
	n := len(b) - start
	if n < 0x80 {
		b[start-1] = byte(n)
		return b
	}

	return slices.Replace(b, start-1, start, protowire.AppendVarint(nil, uint64(n))...)
}

func decodeTwo[A, B any](typeName string, buf []byte, a crdt.Codec[A], b crdt.Codec[B]) (x A, y B, err error) {
	first, second, err := splitTwo(buf)
	if err != nil {
		return x, y, fmt.Errorf("flow: %s: %w", typeName, err)
	}

	x, err = a.Decode(first)
	if err != nil {
		return x, y, fmt.Errorf("flow: %s, first part: %w", typeName, err)
	}

	y, err = b.Decode(second)
	if err != nil {
		return x, y, fmt.Errorf("flow: %s, second part: %w", typeName, err)
	}

	return x, y, nil
}

var errNotTwoFields = errors.New("not two fields of bytes in canonical form")

func splitTwo(b []byte) (first, second []byte, err error) {
	if len(b) >= 2*shortHeader && b[0] == tagFirst && b[1] < 0x80 { // fast path: both lengths usually take one byte
		if end := shortHeader + int(b[1]); end+shortHeader <= len(b) && b[end] == tagSecond && b[end+1] < 0x80 && end+shortHeader+int(b[end+1]) == len(b) {
			return b[shortHeader:end], b[end+shortHeader:], nil
		}
	}

	r := reader{b: b}
	first = r.bytes(1)
	second = r.bytes(2)

	if r.problem != "" || r.more() {
		return nil, nil, errNotTwoFields
	}

	return first, second, nil
}

// sortByBytes sorts elems by their encodings.
func sortByBytes(elems []any, c codec) {
	if len(elems) < 2 {
		return
	}

	type encoded struct {
		bytes string
		elem  any
	}

	keyed := make([]encoded, len(elems))
	var buf []byte
	for i, e := range elems {
		buf = c.Append(buf[:0], e)
		keyed[i] = encoded{string(buf), e}
	}

	order.By(keyed, func(a, b encoded) int { return strings.Compare(a.bytes, b.bytes) })
	for i, k := range keyed {
		elems[i] = k.elem
	}
}
