package crdt

import (
	"unsafe"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file encodes and decodes a Set: its context, and then a row for each actor that has live dots. A row has the counters
// of those dots as differences, and then their elements. A decoded set is flat, that is, a sorted slice; see set_store.go.

// Append appends the canonical encoding of s, message Set of crdt.proto. It has the context as runs, and the elements
// in dot order. Equal sets give equal bytes.
func (s *Set[E]) Append(b []byte, codec Codec[E]) []byte {
	b = appendVersion(b)
	if s.IsEmpty() {
		return b
	}

	b = appendNested(b, 2, s.ctx.Append)
	if !s.live.isIndexed() {
		for flat := s.live.flat(); len(flat) > 0; {
			n := 1
			for n < len(flat) && flat[n].dot.Actor == flat[0].dot.Actor {
				n++
			}

			b = s.appendFlatRow(b, flat[:n], codec)
			flat = flat[n:]
		}

		return b
	}

	for _, row := range s.live.indexedForm().rows {
		b = s.appendRow(b, row.actor, codec, func(f func(uint64, E)) {
			for _, blk := range row.blocks {
				index := 0
				blk.live.each(func(pos uint8) bool {
					f(blk.prefix<<blockBits|uint64(pos), blk.elements[index])
					index++
					return true
				})
			}
		})
	}

	return b
}

// EncodedSize returns how many bytes Append appends. It runs the encoder: O(n).
func (s *Set[E]) EncodedSize(codec Codec[E]) int { return len(s.Append(nil, codec)) }

// appendFlatRow is like appendRow, for a slice of dots of one actor. It allocates nothing.
func (s *Set[E]) appendFlatRow(b []byte, row []dotElement[E], codec Codec[E]) []byte {
	return appendNested(b, 3, func(b []byte) []byte {
		b = appendUint(b, 1, uint64(row[0].dot.Actor))
		b = appendNested(b, 2, func(b []byte) []byte {
			var last uint64
			for i := range row {
				b = appendPacked(b, row[i].dot.Counter-last-1)
				last = row[i].dot.Counter
			}

			return b
		})

		for i := range row {
			b = s.element(row[i].dot, row[i].e).appendField(b, 3, codec)
		}

		return b
	})
}

func (s *Set[E]) appendRow(b []byte, a Actor, codec Codec[E], each func(func(uint64, E))) []byte {
	return appendNested(b, 3, func(b []byte) []byte {
		b = appendUint(b, 1, uint64(a))
		b = appendNested(b, 2, func(b []byte) []byte {
			var last uint64
			each(func(c uint64, _ E) {
				b = appendPacked(b, c-last-1)
				last = c
			})

			return b
		})

		each(func(c uint64, e E) { b = s.element(Dot{a, c}, e).appendField(b, 3, codec) })
		return b
	})
}

// DecodeSet decodes a set from all of b. Invalid input returns a *DecodeError. This includes a live dot outside the context, and
// different numbers of dots and elements.
func DecodeSet[E comparable](b []byte, codec Codec[E]) (*Set[E], error) {
	meter.Take(b, 1, unsafe.Sizeof(addDelta[E]{})) // counts the allocation against the memory limit for untrusted input
	d := &addDelta[E]{}
	if err := d.decode(b, codec); err != nil {
		return nil, err
	}

	return &d.set, nil
}

// DecodeSets reads several sets and returns their join. It fails as DecodeSet does. Deltas in the order of their dots
// cost no allocations of their own.
func DecodeSets[E comparable](all [][]byte, codec Codec[E]) (*Set[E], error) {
	if len(all) == 1 {
		return DecodeSet(all[0], codec)
	}

	sum := &struct {
		addDelta[E]
		ext  storeExtension[E]
		next addDelta[E]
	}{ext: storeExtension[E]{flat: make([]dotElement[E], 0, len(all))}}

	s, next := &sum.set, &sum.next.set
	s.ctx.runs, s.live.ext, s.encode = sum.run[:0], &sum.ext, codec.Append

	for _, b := range all {
		if err := sum.next.decode(b, codec); err != nil {
			return nil, err
		}

		// If all dots of next come after those of s, it can remove nothing from s, and is just appended.
		if s.live.isIndexed() || next.live.isIndexed() || !s.ctx.precedes(&next.ctx) {
			s.Join(next)
			continue
		}

		for _, r := range next.ctx.runs {
			s.ctx.push(r)
		}

		s.live.setFlat(append(s.live.flat(), next.live.flat()...))
		for d, raw := range next.rawByDot {
			s.setRaw(d, raw)
		}
	}

	return s, nil
}

// decode replaces d.set with the set that b encodes.
func (d *addDelta[E]) decode(b []byte, codec Codec[E]) error {
	d.set = Set[E]{encode: codec.Append}
	s := &d.set
	r := reader{message: "Set", b: b}
	r.version()

	var last Actor
	for r.next(3) {
		switch r.num {
		case 2:
			s.ctx = r.contextIn(d.run[:0])
		case 3:
			row := reader{message: "Set.Row", b: r.bytes()}
			last = decodeSetRow(s, &r, &row, last, codec)
			r.inner(&row)
		}
	}

	return r.finish()
}

// dotsIn counts the dots of an encoded row, capped at the number of elements that the row's bytes could hold.
func dotsIn(row []byte) int {
	r := reader{b: row}
	r.actor(0)
	return min(countVarints(r.packed(2, "").b), len(row)/3)
}

// decodeSetRow reads one row from r into s, and returns its actor, which must be above last. set is the reader of the whole
// message. At the first row, it is used to count the dots of all rows, so that they take one allocation.
func decodeSetRow[E comparable](s *Set[E], set, r *reader, last Actor, codec Codec[E]) Actor {
	a := r.actor(last)
	packed := r.packed(2, "Set.Row.counters")
	if len(packed.b) == 0 {
		r.fail("no live dots")
	}

	counters := packed // The counters are validated first, and read again with their elements.
	var c uint64
	for packed.err == nil && packed.off < len(packed.b) {
		c = packed.sum(packed.sum(c, packed.varint()), 1)
		if d := (Dot{a, c}); packed.err == nil && !s.ctx.Contains(d) {
			packed.fail("live dot %v is not in the context", d)
		}
	}

	r.inner(&packed)
	if last == 0 && r.err == nil { // the first row. A dot takes at least 3 bytes: counter, tag and length
		if n := min(countVarints(packed.b), len(r.b)/3) + set.countAhead(dotsIn); n > 1 {
			s.live.ext = &storeExtension[E]{flat: meter.Grow(r.b, []dotElement[E](nil), n)}
		}
	}

	for c = 0; r.repeated(3); {
		raw := r.bytes()
		if r.err != nil {
			break
		}

		if counters.off == len(counters.b) {
			r.fail("more elements than dots")
			break
		}

		k, err := decodeWithRaw(codec, raw)
		if err != nil {
			r.failWith(err, "element")
			break
		}

		c += counters.varint() + 1
		s.live.insert(Dot{a, c}, k.v)
		s.setRaw(Dot{a, c}, k.raw)
	}

	if r.err == nil && counters.off != len(counters.b) {
		r.fail("fewer elements than dots")
	}

	return a
}
