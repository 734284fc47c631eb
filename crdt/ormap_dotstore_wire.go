package crdt

import (
	"iter"
	"unsafe"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file encodes the dot stores that are values of an ORMap. A store is a list of rows, one for each actor: the actor,
// the counters of its live dots as differences, and a value for each dot. The context is not included, because the map has
// it.

// storeCodec returns the codec of a store that has one value for each dot. all yields the dots in order. If values is the zero
// Codec, the dots have no values. The decoder calls add with each row that r has just read, in ascending order of actors.
func storeCodec[S DotStore[S], V any](
	message string, values Codec[V], all func(S) iter.Seq2[Dot, V], add func(s S, r reader, row dotRow[V]),
) Codec[S] {
	return Codec[S]{
		Append: func(b []byte, s S) []byte { return appendDotRows(b, all(s), values) },
		Decode: func(b []byte) (S, error) {
			var none S
			meter.Take(b, 1, unsafe.Sizeof(withRaw[V]{})) // counts the allocation against the memory limit for untrusted input
			s := none.New()
			r := reader{message: message, b: b}
			var last Actor
			for r.repeated(1) {
				in := reader{message: message + ".Row", b: r.bytes()}
				row := readDotRow(&in, last, values)
				r.inner(&in)

				if r.err == nil {
					add(s, r, row)
				}

				last = row.actor
			}

			return finished(&r, s)
		},
		Clone: func(s S) S { return cloneStore(s) },
	}
}

func cloneStore[S DotStore[S]](s S) S {
	c := s.New()
	if s.NumDots() > 0 {
		for d := range s.Dots() {
			c.Take(s, d, d)
		}
	}

	return c
}

func appendDotRows[V any](b []byte, all iter.Seq2[Dot, V], codec Codec[V]) []byte {
	var row dotRow[V]
	flush := func() {
		if len(row.counters) == 0 {
			return
		}

		b = appendNested(b, 1, func(b []byte) []byte {
			b = appendUint(b, 1, uint64(row.actor))
			b = appendNested(b, 2, func(b []byte) []byte {
				var last uint64
				for _, c := range row.counters {
					b = appendPacked(b, c-last-1)
					last = c
				}

				return b
			})

			if codec.Append != nil {
				for _, v := range row.values {
					b = appendNested(b, 3, func(b []byte) []byte { return codec.Append(b, v) })
				}
			}

			return b
		})

		row = dotRow[V]{counters: row.counters[:0], values: row.values[:0]}
	}

	for d, v := range all {
		if d.Actor != row.actor {
			flush()
			row.actor = d.Actor
		}
		row.counters, row.values = append(row.counters, d.Counter), append(row.values, v)
	}

	flush()
	return b
}

func readDotRow[V any](r *reader, last Actor, codec Codec[V]) (row dotRow[V]) {
	row.actor = r.actor(last)
	packed := r.packed(2, r.message+".counters")
	if len(packed.b) == 0 {
		r.fail("no live dots")
	}

	n := countVarints(packed.b)
	maxValues := n
	if codec.Decode != nil {
		maxValues = min(n, (len(r.b)-r.off)/2) // a value takes at least two bytes
	}

	row.counters, row.values = meter.Grow(r.b, row.counters, n), meter.Grow(r.b, row.values, maxValues)
	var c uint64
	for packed.err == nil && packed.off < len(packed.b) {
		c = packed.sum(packed.sum(c, packed.varint()), 1)
		if packed.err == nil {
			row.counters = append(row.counters, c)
		}
	}

	r.inner(&packed)
	if codec.Decode == nil {
		row.values = row.values[:n]
		if r.next() {
			r.unknown()
		}
		return row
	}

	for r.repeated(3) {
		v := decodeValue(r, codec)
		if r.err == nil && len(row.values) == n {
			r.fail("more values than dots")
		}

		if r.err != nil {
			break
		}

		row.values = append(row.values, v)
	}

	if r.err == nil && len(row.values) < n {
		r.fail("fewer values than dots")
	}

	return row
}
