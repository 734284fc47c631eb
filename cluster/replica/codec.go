package replica

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the handwritten half of the messages' encoding. The pb tags in message.go generate format_gen.go, which
// calls most of the functions here. A message lists the kinds of the variables that it mentions once, by name, before its body,
// and each key names its kind by an index into that list. The type kinds is that list while one message is encoded or decoded.

var (
	errKind  = errors.New("a key names a kind that the message does not list")
	errBody  = errors.New("not exactly one body")
	errRange = errors.New("numbers out of range")
)

// The field numbers of message and batch that handwritten code uses.
const (
	fieldKinds, firstBody, fieldTrees, lastBody = 2, 3, 11, 12
	fieldLazy                                   = 5
)

// encode returns the message's bytes. It encodes the body first, to learn its kinds.
func (m *message) encode() []byte {
	var k kinds
	size := 48
	rest := *m

	if m.batch != nil {
		for _, f := range m.batch.frames {
			size += f.sentSize()
		}
	}

	rest.to = 0
	rest.trees = false
	body := putMessage(make([]byte, 0, size), &rest, &k)
	out := putMessage(make([]byte, 0, len(body)+64), &message{to: m.to, trees: m.trees}, &k)
	for _, kind := range k.list {
		out = wire.AppendText(protowire.AppendTag(out, fieldKinds, protowire.BytesType), kind)
	}

	return append(out, body...)
}

// decode reads a message. Deltas and digests alias b.
func decode(b []byte) (*message, error) {
	m := new(message)
	if err := consumeMessage(b, m, new(kinds)); err != nil {
		return nil, err
	}
	return m, nil
}

// oneBody returns an error unless the encoded message b has exactly one body.
func oneBody(_ *message, b []byte) error {
	bodies := 0
	err := wire.EachField(b, func(f wire.Field) error {
		if f.Number >= firstBody && f.Number <= lastBody && f.Number != fieldTrees {
			bodies++
			if bodies > 1 || f.Type != protowire.BytesType {
				return errBody
			}
		}

		return nil
	})
	if err == nil && bodies == 0 {
		return errBody
	}

	return err
}

// kinds numbers the kinds that a message names.
type kinds struct {
	index     map[string]uint64
	last      string
	lastIndex uint64
	list      []string
}

func (k *kinds) number(kind string) uint64 {
	if len(k.list) > 0 && k.last == kind {
		return k.lastIndex
	}

	n, ok := k.index[kind]
	if !ok {
		if k.index == nil {
			k.index = map[string]uint64{}
		}

		n = uint64(len(k.list))
		k.index[kind] = n
		k.list = append(k.list, kind)
	}

	k.last = kind
	k.lastIndex = n
	return n
}

func (k *kinds) add(_ *message, f wire.Field) error {
	_, kind := f.Raw()
	k.list = append(k.list, string(kind))
	return nil
}

// first presets v's kind to the first of the list before v is decoded, because the encoding leaves out an index of 0.
func (k *kinds) first(v any, _ []byte) error {
	if len(k.list) == 0 {
		return errKind
	}

	id := wire.NewID(k.list[0], "")
	switch v := v.(type) {
	case *payload:
		v.key = id
	case *keyHash:
		v.key = id
	case *keyDigest:
		v.key = id
	case *answer:
		v.key = id
	case *kindSum:
		v.kind = id.Kind()
	case *omission:
		v.kind = id.Kind()
	}

	return nil
}

// name returns the kind whose index is in a field. Indexes count from first.
func (k *kinds) name(f wire.Field, first uint64) (string, error) {
	n, _ := f.Raw()
	if n-first >= uint64(len(k.list)) {
		return "", errKind
	}
	return k.list[n-first], nil
}

func (k *kinds) get(f wire.Field) (string, error) { return k.name(f, 0) }

// getFromOne and putFromOne are for a kind that may be "": its indexes count from 1, and "" has no field.
func (k *kinds) getFromOne(f wire.Field) (string, error) { return k.name(f, 1) }

func (k *kinds) put(b []byte, n protowire.Number, kind string) []byte {
	return wire.AppendUint(b, n, k.number(kind))
}

func (k *kinds) putFromOne(b []byte, n protowire.Number, kind string) []byte {
	if kind == "" {
		return b
	}
	return wire.AppendUint(b, n, k.number(kind)+1)
}

func (k *kinds) appendKind(b []byte, kind string) []byte { return k.put(b, 1, kind) }

func (k *kinds) decodeKind(b []byte) (string, error) {
	var s kindSum
	err := consumeKindSum(b, &s, k)
	return s.kind, err
}

func (k *kinds) appendFrame(b []byte, f frame) []byte {
	p := payload{key: f.key, delta: f.delta}
	if f.broadcast != nil {
		p.root = f.broadcast.root
		p.replicaSetHash = f.broadcast.replicaSetHash
	}

	if len(f.delta) == 0 && f.key.Key() == "" && k.number(f.key.Kind()) == 0 { // without a field, it would be empty, and be decoded as an end marker
		b = append(protowire.AppendTag(b, 1, protowire.VarintType), 0)
	}

	return putPayload(b, &p, k)
}

func (k *kinds) decodeFrame(b []byte) (frame, error) {
	var p payload
	err := consumePayload(b, &p, k)
	f := frame{key: p.key, delta: p.delta}
	if p.root != 0 {
		f.broadcast = &broadcast{root: p.root, replicaSetHash: p.replicaSetHash}
	}

	return f, err
}

// appendFrames encodes a batch's frames in order. An announcement (a lazy frame) is only the id of a delta that is broadcast, in
// the field fieldLazy. An end marker, which signals the end of a comparison or a repair, is an empty element of field n, and any
// other frame is a payload there. addFrame decodes all three.
func (k *kinds) appendFrames(b []byte, n protowire.Number, frames []frame) []byte {
	for _, f := range frames {
		switch {
		case f.lazy:
			b = wire.Append64(protowire.AppendTag(b, fieldLazy, protowire.Fixed64Type), f.broadcast.id)
		case f.isEndMarker():
			b = append(protowire.AppendTag(b, n, protowire.BytesType), 0)
		default:
			b = wire.AppendElement(b, n, f, k.appendFrame)
		}
	}

	return b
}

func (k *kinds) addFrame(frames []frame, f wire.Field) ([]frame, error) {
	if n := len(frames); n > 0 && frames[n-1].isEndMarker() {
		return nil, errRange // an end marker ends its message
	}

	id, b := f.Raw()
	switch {
	case f.Number == fieldLazy:
		return append(frames, frame{broadcast: &broadcast{id: id}, lazy: true}), nil
	case len(b) == 0:
		return append(frames, frame{}), nil
	}

	decoded, err := k.decodeFrame(b)
	return append(frames, decoded), err
}

// check rejects a batch whose numbers are impossible. Streams and frames count from 1, base is the sender's oldest frame, and the
// frames' numbers, which begin at first, must not overflow.
func (m *batch) check() error {
	if m.stream == 0 || m.base == 0 || m.base > m.first || m.first > math.MaxUint64-uint64(len(m.frames)) {
		return errRange
	}
	return nil
}

func appendSums(b []byte, n protowire.Number, all []uint64) []byte {
	b = slices.Grow(wire.AppendVarint(protowire.AppendTag(b, n, protowire.BytesType), uint64(8*len(all))), 8*len(all))
	for _, sum := range all {
		b = wire.Append64(b, sum)
	}
	return b
}

func addSums(all []uint64, f wire.Field) ([]uint64, error) {
	_, b := f.Raw()
	if len(b)%8 != 0 {
		return nil, f.Errorf("a sum is cut short")
	}

	for sum := range slices.Chunk(b, 8) {
		all = append(all, binary.LittleEndian.Uint64(sum))
	}

	return all, nil
}

// check rejects a request without ranges, or with ranges beyond the last id hash (the hash of a variable's kind and key). Each
// sum covers one range of 1<<shift id hashes, and the first range contains lo.
func (s *sums) check() error {
	if n := uint64(len(s.sums)); n == 0 || n-1 > math.MaxUint64>>s.shift-s.lo>>s.shift {
		return errRange
	}
	return nil
}
