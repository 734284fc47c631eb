package crdt

import (
	"unsafe"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// orderFactCodec encodes facts, message PartialOrderFact of crdt.proto.
func orderFactCodec[E comparable](elements Codec[E]) Codec[orderFact[E]] {
	return Codec[orderFact[E]]{
		Append: func(b []byte, f orderFact[E]) []byte {
			b = appendNested(b, 1, func(b []byte) []byte { return elements.Append(b, f.e) })
			if f.removed {
				return appendUint(b, 2, 1)
			}

			if f.after.kind == 1 {
				b = appendNested(b, 3, func(b []byte) []byte { return elements.Append(b, f.after.e) })
			}
			if f.before.kind == 1 {
				b = appendNested(b, 4, func(b []byte) []byte { return elements.Append(b, f.before.e) })
			}

			return b
		},
		Decode: func(b []byte) (orderFact[E], error) {
			f := orderFact[E]{before: End[E]()}
			r := reader{message: "PartialOrderFact", b: b}
			if r.required(1, "the element") {
				f.e = decodeValue(&r, elements)
			}

			for r.next() {
				switch r.num {
				case 2:
					f = orderFact[E]{e: f.e, removed: r.bool()}
				case 3:
					f.after = At(decodeValue(&r, elements))
				case 4:
					f.before = At(decodeValue(&r, elements))
				default:
					r.unknown()
				}

				if f.removed && r.num > 2 {
					r.fail("a remove with a place")
				}
			}

			return finished(&r, f)
		},
	}
}

// Append appends the canonical encoding, message PartialOrder of crdt.proto.
func (o *PartialOrder[E]) Append(b []byte, elements Codec[E]) []byte {
	return o.inner().append(b, orderFactCodec(elements))
}

// EncodedSize returns the number of bytes of the encoding. It runs the encoder.
func (o *PartialOrder[E]) EncodedSize(elements Codec[E]) int { return len(o.Append(nil, elements)) }

// DecodePartialOrder decodes an order from all of b. Invalid input returns a *DecodeError.
func DecodePartialOrder[E comparable](b []byte, elements Codec[E]) (*PartialOrder[E], error) {
	facts, err := decodeTwoPhaseState(b, "PartialOrder", orderFactCodec(elements), false)
	if err == nil && meter.Counts(b) { // b is being decoded only to measure the memory that it needs
		countIndexes(b, facts)
	}
	return orderOf(facts), err
}

// countIndexes reports to package meter the memory that orderOf allocates.
func countIndexes[E comparable](b []byte, facts *twoPhaseState[orderFact[E]]) {
	var e E
	elements, edges := 0, 0
	meter.Take(b, 3, valueBytes)

	for f := range facts.entries.all {
		meter.Entry(b, elements, unsafe.Sizeof(e), 0)
		elements++

		for range boolInt(f.v.after.kind == 1) + boolInt(f.v.before.kind == 1) {
			meter.Entry(b, edges, unsafe.Sizeof(e), unsafe.Sizeof([]E{}))
			meter.Take(b, 1, unsafe.Sizeof(e))
			edges++
		}
	}
}
