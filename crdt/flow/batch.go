package flow

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file encodes and decodes batches: the changes of weighted elements that feeds and operators exchange. A batch has only one
// valid encoding, and the decoder refuses all others. Every change of every operator passes through this code, so items with
// short lengths have fast paths, and an operator reuses its buffers.

// Weighted is an element with a change of its weight. The weight of an element in a collection is the number of its live supports,
// that is, of the dots or derivations that put it there. An element is in the collection while its weight is positive.
type Weighted[E any] struct {
	Elem   E
	Weight int64
}

// On the wire, both fields of each item are always present and in this order, lengths and numbers are in their shortest form,
// items are strictly ascending by elem, and no weight is zero. So equal changes have equal bytes.
//
//pb:message Batch - 1=item,type=[]Item
//pb:message Item - 1=elem,type=bytes 2=weight,type=sint64
const (
	tagItem   = 1<<3 | byte(protowire.BytesType)
	tagElem   = 1<<3 | byte(protowire.BytesType)
	tagWeight = 2<<3 | byte(protowire.VarintType)
)

// A short item is one whose lengths and weight take one byte each. It takes shortItemOverhead bytes in addition to its element,
// which has at most maxShortElem bytes.
const shortItemOverhead, maxShortElem = 6, 0x7f - 4

// maxWeight bounds the weight of one item. It is far above what can be stored, and far below the range of
// int64; see maxStoredWeight.
const maxWeight = 1 << 48

// BatchError reports where and why bytes are not a valid batch.
type BatchError struct {
	Offset int    // in bytes from the start of the batch
	Reason string // what was found
	Err    error  // from the element's codec, or nil
}

func (e *BatchError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("flow: batch is malformed at byte %d: %s: %v", e.Offset, e.Reason, e.Err)
	}
	return fmt.Sprintf("flow: batch is malformed at byte %d: %s", e.Offset, e.Reason)
}

func (e *BatchError) Unwrap() error { return e.Err }

// AppendBatch appends the canonical batch of items to b. It sorts by encoded element, sums the weights of equal
// elements, and leaves out sums of zero. If nothing is left, it appends nothing. It costs O(n log n) comparisons of
// bytes, and does not change items.
func AppendBatch[E any](b []byte, items []Weighted[E], c crdt.Codec[E]) []byte {
	b, _ = appendBatch(b, items, c, &batchBuffer{})
	return b
}

// span locates one encoded element, with its weight, in an arena: a buffer that holds all encoded elements of a batch.
type span struct {
	start, end int
	weight     int64
}

// batchBuffer is scratch space for encoding a batch. An operator reuses it between changes, because most changes are small.
type batchBuffer struct {
	arena []byte
	spans []span
}

// maxRetainedBuffer is the largest capacity, in bytes or in items, of a buffer that is retained for the next change.
const maxRetainedBuffer = 4 << 10

// shrink releases the buffers if a large change has made them grow beyond maxRetainedBuffer.
func (r *batchBuffer) shrink() {
	if cap(r.arena) > maxRetainedBuffer {
		r.arena = nil
	}
	if cap(r.spans) > maxRetainedBuffer {
		r.spans = nil
	}
}

// appendBatch is like AppendBatch, but also returns how many items it wrote. The appended bytes do not alias scratch.
func appendBatch[E any](b []byte, items []Weighted[E], c crdt.Codec[E], scratch *batchBuffer) ([]byte, int) {
	if len(items) == 0 {
		return b, 0
	}

	arena := slices.Grow(scratch.arena[:0], 8*len(items))
	spans := slices.Grow(scratch.spans[:0], len(items))
	for _, it := range items {
		if it.Weight == 0 {
			continue
		}

		start := len(arena)
		arena = c.Append(arena, it.Elem)
		spans = append(spans, span{start, len(arena), it.Weight})
	}

	scratch.arena = arena
	scratch.spans = spans
	b, n := appendSpans(b, arena, spans)
	scratch.shrink()

	return b, n
}

// appendSpans sorts the spans, sums the weights of equal elements and appends the items to b. It is not generic, so that it is
// compiled only once.
func appendSpans(b, arena []byte, spans []span) ([]byte, int) {
	if len(spans) > 1 {
		order.By(spans, func(x, y span) int { return bytes.Compare(arena[x.start:x.end], arena[y.start:y.end]) })
		spans = sumSpans(arena, spans)
	}

	if len(spans) == 0 {
		return b, 0
	}

	size := 0
	for _, s := range spans {
		size += 1 + protowire.SizeBytes(itemSize(s.end-s.start, s.weight))
	}

	if b == nil {
		b = make([]byte, 0, size) // takes half the time of slices.Grow
	}

	b = slices.Grow(b, size)
	for _, s := range spans {
		b = appendItem(b, arena[s.start:s.end], s.weight)
	}

	return b, len(spans)
}

// sumSpans merges equal elements of the sorted spans by summing their weights, and drops elements whose sum is zero.
func sumSpans(arena []byte, spans []span) []span {
	out := spans[:0]
	for i := 0; i < len(spans); {
		sum := spans[i]
		for i++; i < len(spans) && bytes.Equal(arena[sum.start:sum.end], arena[spans[i].start:spans[i].end]); i++ {
			sum.weight += spans[i].weight
		}

		if sum.weight != 0 {
			out = append(out, sum)
		}
	}

	return out
}

func appendItem(b, elem []byte, weight int64) []byte {
	if w := protowire.EncodeZigZag(weight); len(elem) <= maxShortElem && w < 0x80 {
		b = append(b, tagItem, byte(len(elem)+4), tagElem, byte(len(elem)))
		return append(append(b, elem...), tagWeight, byte(w))
	}

	b = append(b, tagItem)
	b = protowire.AppendVarint(b, uint64(itemSize(len(elem), weight)))
	b = append(b, tagElem)
	b = protowire.AppendBytes(b, elem)
	b = append(b, tagWeight)

	return protowire.AppendVarint(b, protowire.EncodeZigZag(weight))
}

// itemSize is the size of an item's content, without its own tag and length.
func itemSize(elem int, weight int64) int {
	return 1 + protowire.SizeBytes(elem) + 1 + protowire.SizeVarint(protowire.EncodeZigZag(weight))
}

// DecodeBatch reads a batch. It accepts only canonical batches; anything else, including a malformed element, gives
// a *BatchError. It allocates at most one Weighted[E] for every 6 bytes of b, and what c allocates. The caller must
// bound len(b).
func DecodeBatch[E any](b []byte, c crdt.Codec[E]) ([]Weighted[E], error) {
	return decodeBatch(nil, b, c)
}

// decodeBatch is like DecodeBatch, but reuses items, which must be empty, if it has enough capacity.
func decodeBatch[E any](items []Weighted[E], b []byte, c crdt.Codec[E]) ([]Weighted[E], error) {
	if len(b) == 0 {
		return nil, nil
	}

	n := 0
	for offset := 0; offset < len(b); n++ {
		_, _, next, err := readItem(b, offset)
		if err != nil {
			return nil, err
		}
		offset = next
	}

	items = slices.Grow(items, n)
	var last []byte
	for offset := 0; offset < len(b); {
		elem, weight, next, err := readItem(b, offset)
		if err != nil {
			return nil, err
		}
		if offset > 0 && bytes.Compare(last, elem) >= 0 {
			return nil, &BatchError{Offset: offset, Reason: "items are not in strictly ascending order"}
		}

		e, err := c.Decode(elem)
		if err != nil {
			return nil, &BatchError{Offset: offset, Reason: "an element cannot be decoded", Err: err}
		}

		items = append(items, Weighted[E]{e, weight})
		last = elem
		offset = next
	}

	return items, nil
}

// decodeInput is decodeBatch for callers that put the elements into maps. It also refuses an element that does not equal
// itself.
func decodeInput(items []item, b []byte, c codec) ([]item, error) {
	in, err := decodeBatch(items, b, c)
	if err != nil {
		return nil, err
	}

	if i, ok := equalThemselves(in, c); !ok {
		offset := 0
		for range i {
			_, _, offset, _ = readItem(b, offset)
		}
		return nil, &BatchError{Offset: offset, Reason: "an element does not equal itself: it is a NaN, or holds one"}
	}

	return in, nil
}

// readItem reads the item that starts at b[offset]. elem aliases b.
func readItem(b []byte, offset int) (elem []byte, weight int64, next int, err error) {
	if s := b[offset:]; len(s) >= shortItemOverhead { // fast path: each number usually takes one byte
		n := int(s[3])
		if n <= maxShortElem && len(s) >= n+shortItemOverhead && s[0] == tagItem && int(s[1]) == n+4 && s[2] == tagElem && s[n+4] == tagWeight {
			if w := s[n+5]; w > 0 && w < 0x80 {
				return s[4 : n+4], protowire.DecodeZigZag(uint64(w)), offset + n + shortItemOverhead, nil
			}
		}
	}

	return readAnyItem(b, offset)
}

func readAnyItem(b []byte, offset int) (elem []byte, weight int64, next int, err error) {
	r := reader{b: b, offset: offset}
	item := reader{b: r.bytes(1)}
	elem = item.bytes(1)
	weight = protowire.DecodeZigZag(item.varint(2))
	switch {
	case item.problem != "":
		r.fail("in an item, " + item.problem)
	case item.more():
		r.fail("an item goes on after its weight")
	case weight == 0 || weight > maxWeight || weight < -maxWeight:
		r.fail(fmt.Sprintf("a weight of %d is out of range", weight))
	default:
		return elem, weight, r.offset, nil
	}

	return nil, 0, 0, &BatchError{Offset: offset, Reason: r.problem, Err: cmp.Or(r.cause, item.cause)}
}

// SplitBatch splits a batch into batches of at most limit bytes, in order. An item that is longer than limit gets a batch of its
// own. The parts alias batch, and their concatenation equals batch. With a limit of 0 or less, the batch is not split. If some
// bytes are not a valid batch, everything from there on is one part, which the decoder will refuse.
//
// Apply all parts of one change before you show the result. Between two parts, an element whose value is replaced,
// such as a count, may be there twice or not at all.
func SplitBatch(batch []byte, limit int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		start := 0
		for offset := 0; offset < len(batch) && limit > 0 && len(batch)-start > limit; {
			_, _, next, err := readItem(batch, offset)
			if err != nil {
				break
			}

			if next-start > limit && offset > start {
				if !yield(batch[start:offset:offset]) {
					return
				}
				start = offset
			}

			offset = next
		}

		if start < len(batch) {
			yield(batch[start:])
		}
	}
}
