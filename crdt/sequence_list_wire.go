package crdt

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file encodes the elements of lists. sequence_wire.go encodes the rest of message Sequence. Items come in the order of their
// ids, but values and moves are separate fields. So each move records how many values lie between it and the previous move.

// ListCodec is the Codec of lists.
func ListCodec[T any](elements Codec[T]) Codec[*List[T]] {
	return CodecOf(func(b []byte) (*List[T], error) { return DecodeList(b, elements) })
}

// MovableListCodec is the Codec of movable lists.
func MovableListCodec[T any](elements Codec[T]) Codec[*MovableList[T]] {
	return CodecOf(func(b []byte) (*MovableList[T], error) { return DecodeMovableList(b, elements) })
}

// Append appends the canonical encoding, message Sequence of crdt.proto.
func (l *List[T]) Append(b []byte) []byte { return l.core().append(b) }

func (x items) append(b []byte) []byte {
	s := sequenceIn(x)
	var moves []byte
	var values uint64 // the number of values since the last move
	for _, i := range s.contents {
		if i.element.IsZero() {
			values++
		} else {
			moves = appendPacked(appendPacked(appendPacked(moves, values), uint64(i.element.Actor)), i.element.Counter)
			values = 0
		}
	}

	b = s.appendHead(b)
	if len(moves) > 0 {
		b = appendBytes(b, movesField, moves)
	}

	for _, i := range s.contents {
		if i.element.IsZero() {
			b = protowire.AppendString(protowire.AppendTag(b, valuesField, protowire.BytesType), i.value)
		}
	}

	return b
}

// DecodeList decodes a list from all of b. Invalid input returns a *DecodeError.
func DecodeList[T any](b []byte, codec Codec[T]) (*List[T], error) {
	return decodeList(b, codec, false)
}

// DecodeMovableList decodes a movable list from all of b. Invalid input returns a *DecodeError.
func DecodeMovableList[T any](b []byte, codec Codec[T]) (*MovableList[T], error) {
	return movableResult(decodeList(b, codec, true))
}

func decodeList[T any](b []byte, codec Codec[T], movable bool) (*List[T], error) {
	s, err := decodeItems(b, movable, func(raw []byte) (bool, error) {
		k, err := decodeWithRaw(Codec[T]{Decode: codec.Decode}, raw)
		return k.raw.isUndecodable(), err
	})
	return NewList(codec).withItems(s), err
}

// decodeItems reads a list in two passes. The first reads the ids, and counts the items. The second merges values and moves,
// and gives each live id its item. check validates one value.
func decodeItems(b []byte, movable bool, check func(raw []byte) (undecodable bool, err error)) (items, error) {
	r := readSequence[listItem](b)
	n := 0
	moves, values := reader{message: "Sequence.moves"}, r.reader
	for r.next(valuesField) {
		switch {
		case r.num == valuesField:
			r.bytes()
			n++
			continue
		case r.num == movesField && movable:
			moves.b = r.bytes()
			if len(moves.b) == 0 {
				r.fail("field %d is empty and should be left out", r.num)
			}
			n += countVarints(moves.b) / 3
		default:
			r.readHeadField()
		}

		values = r.reader // stays just before the first value, where the second pass begins
	}

	var sinceMove uint64 // the number of values since the last move
	next := func() listItem {
		if peek := moves; moves.off < len(moves.b) && peek.varint() == sinceMove { // the next move is due
			moves = peek
			sinceMove = 0
			id := Dot{Actor(moves.varint()), moves.varint()}
			if !id.run().validIDs() {
				r.fail("a move names no element")
			}

			return listItem{element: id}
		}

		sinceMove++
		if r.err != nil || !values.next(valuesField) {
			r.fail("a move comes after more values than there are")
			return listItem{}
		}

		raw := values.bytes()
		meter.Take(raw, 1, 8) // counts the minimum size of a string against the memory limit for untrusted input
		undecodable, err := check(raw)
		if err != nil {
			r.failWith(err, "element")
		}

		return listItem{value: string(raw), undecodable: undecodable}
	}

	r.elements(n, func(chunk []listItem) {
		for i := range chunk {
			chunk[i] = next()
		}
	})

	r.inner(&moves)
	return finished(&r.reader, itemsOf(r.s))
}
