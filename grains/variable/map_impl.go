package variable

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the non-generic implementation of a Map: last-writer-wins registers under keys, both held as encodings
// (see encoding.go). It implements both the replica's and the caller's side. The replica uses the operations and answers in
// newMapLattice. The typed handle (map.go), hooks and moves call the methods of mapLattice. Operations carry the writer's bytes,
// so that they have the same effect in every build. A removal may end with the writer's field mask, and then applies to all keys that
// the writer cannot distinguish from the named keys (mask.go).

// mapLattice is the wire.Lattice of a Map, and implements mapImpl.
type mapLattice struct {
	typedLattice[*encodedMap, mapOp]
	elemType *elementType // of the keys
	value    wire.Codec[encoding]
	// fieldNames has the fields of the values by their numbers. It is nil unless the map has MergeFields.
	fieldNames map[uint32]string
}

type encodedMap = crdt.RegisterMap[encoding, encoding]

// The operations of maps have keys and values as bytes.
type (
	mapOp     = crdt.RegisterMapOp[string, string]
	mapRemove = crdt.RegisterMapRemove[string]
)

// newMap returns the lattice of a map as a dataflow source. codecs are the typed codecs.
//
//go:noinline
func newMap(codecs any, keys, values *elementType) sourceLattice {
	l := newMapLattice(codecs, keys, values, crdt.RegisterMapCodec(keys.codec, values.codec),
		crdt.RegisterMapCodec(verbatim, verbatim), crdt.DecodeRegisterMapOp[string, string])
	return asSource(l, flow.RegisterMapElements(keys.codec, values.codec)).withValues(l.values)
}

// newMapLattice returns the lattice of a map. states, deltas and decodeOp are those of a plain map, or of a map with MergeFields.
func newMapLattice(codecs any, elemType, valueType *elementType, states wire.Codec[*encodedMap], deltas wire.Codec[*crdt.RegisterMap[string, string]],
	decodeOp func(b []byte, keys, values wire.Codec[string]) (mapOp, error)) *mapLattice {
	key := elemType.codec
	value := valueType.codec
	keys := elemType.rawCodec
	values := valueType.rawCodec
	printEntry := func(e encodedEntry) string { return elemType.print(e.Key) + ":" + valueType.print(e.Value) }
	ops := wire.Codec[mapOp]{
		Append: func(b []byte, op mapOp) []byte { return crdt.AppendRegisterMapOp(b, op, keys, values) },
		Decode: func(b []byte) (mapOp, error) { return decodeOp(b, keys, values) },
	}

	return &mapLattice{typedLattice[*encodedMap, mapOp]{
		name: mapType, codecs: codecs,
		print: func(m *encodedMap) string {
			return fmt.Sprintf("RegisterMap(%d, %d removed)%s", m.Len(), m.Size()-m.Len(), printItems(entriesOf(m), printEntry))
		},
		states: states, ops: ops,
		values:  valueType.variableValues(func(op []byte, values wire.Codec[string]) { _, _ = decodeOp(op, verbatim, values) }),
		answers: mapAnswers(elemType, value), mask: elemType.mask,
		hasContent: func(m *encodedMap) bool { return m.Len() > 0 },
		operations: &typedOperations[*encodedMap, *crdt.RegisterMap[string, string], mapOp]{
			ops: ops, deltas: deltas, effect: effectWithActor(mapOp.EffectAs),
			admit: func(op mapOp, m *encodedMap, a *crdt.Admission) { admitMap(op, m, key, a) },
			prepare: func(m *encodedMap, op mapOp, now int64) mapOp {
				// Drop the entry that carries the mask, and add a removal for each other key that has a value and matches under
				// that mask.
				set, removed := keysOf(op)
				removed, mask := splitMask(removed)
				part := m.Encoded(key, value, elemType.searchKeys(mask, slices.Concat(set, removed))...)
				op.Remove = op.Remove[:len(removed)]
				if len(removed) > 0 {
					match := matchOnce(elemType.matcher(mask, liveKeys(part), removed))
					for _, e := range op.Remove {
						for _, other := range match(e.Key) {
							if other != e.Key {
								op.Remove = append(op.Remove, mapRemove{Key: other, Timestamp: e.Timestamp})
							}
						}
					}
				}

				return prepareMap(part, op, now)
			},
			// A transaction's writes get timestamps above those that earlier transactions have given the same keys (ObserveLate).
			rebase: rebaseWith(func(m *encodedMap, op mapOp) mapOp {
				return m.Encoded(key, value, slices.Concat(keysOf(op))...).ObserveLate(op)
			}, nil),
		},
	}, elemType, value, nil}
}

// keysOf returns the keys that op sets or updates, and those that it removes.
func keysOf(op mapOp) (set, removed []string) {
	for _, u := range op.Update {
		set = append(set, u.Key)
	}

	for _, e := range op.Set {
		set = append(set, e.Key)
	}

	for _, e := range op.Remove {
		removed = append(removed, e.Key)
	}

	return set, removed
}

func liveKeys(m *crdt.RegisterMap[string, string]) iter.Seq[string] {
	return func(yield func(string) bool) { m.All()(func(k, _ string) bool { return yield(k) }) }
}

// prepareMap gives each write in op its timestamp: now, or just above that of the write which it replaces. The writes of a
// move come with negated timestamps, and keep those: see chooseTimestamp.
func prepareMap(m *crdt.RegisterMap[string, string], op mapOp, now int64) mapOp {
	prepared := m.Prepare(op, now)
	for i, w := range op.Set {
		prepared.Set[i].Timestamp = chooseTimestamp(w.Timestamp, prepared.Set[i].Timestamp, now)
	}

	for i, w := range op.Remove {
		prepared.Remove[i].Timestamp = chooseTimestamp(w.Timestamp, prepared.Remove[i].Timestamp, now)
	}

	return prepared
}

func entriesOf(m *encodedMap) iter.Seq[encodedEntry] {
	return func(yield func(encodedEntry) bool) {
		m.All()(func(k, v encoding) bool { return yield(encodedEntry{Key: k, Value: v}) })
	}
}

// mapAnswers returns the answerFunc of a map. An answer is empty if the key has no value. Otherwise it is a 1, followed by the
// value as its writer encoded it.
func mapAnswers(elemType *elementType, values wire.Codec[encoding]) answerFunc[*encodedMap] {
	return func(m *encodedMap, q readCode, arguments [][]byte, mask string) (answer []byte, _ error) {
		if q != askEntry || len(arguments) != 1 {
			return nil, errUnsupportedRead
		}

		wanted := toStrings(arguments)
		if _, err := elemType.rawCodec.Decode(arguments[0]); err != nil {
			return nil, err
		}

		part := m.Encoded(elemType.codec, values, elemType.searchKeys(mask, wanted)...)
		keys := elemType.matcher(mask, liveKeys(part), wanted)(wanted[0])
		if len(keys) > 1 {
			return nil, errUnsupportedRead // the reader's own copy of the map determines which of the matching keys is visible
		}

		for _, k := range keys {
			v, _ := part.Get(k)
			answer = append([]byte{1}, v...)
		}

		return answer, nil
	}
}

func (l *mapLattice) write(ctx context.Context, h base, writes ...mapWrite) error {
	if len(writes) == 0 {
		return nil
	}

	var op mapOp
	for _, w := range writes {
		if w.isRemoval {
			op.Remove = append(op.Remove, mapRemove{Key: string(w.key), Timestamp: w.timestamp})
		} else {
			op.Set = append(op.Set, crdt.RegisterMapSet[string, string]{Key: string(w.key), Value: string(w.value), Timestamp: w.timestamp})
		}
	}

	if len(op.Remove) > 0 {
		// The mask is sent as one more removal: the first key again, with the mask as a field.
		if maskKey, ok := l.elemType.maskElement(op.Remove[0].Key); ok {
			op.Remove = append(op.Remove, mapRemove{Key: maskKey, Timestamp: op.Remove[0].Timestamp})
		}
	}

	return sendOperation(ctx, h, l.values, l.ops.Append(nil, op))
}

func (l *mapLattice) get(ctx context.Context, h base, key encoding) (optional, error) {
	return lookUp(ctx, h, askEntry, l, key)
}

func (l *mapLattice) find(state wire.Object, key encoding) (o optional, ok bool) {
	m, ok := state.(interface{ state() *encodedMap })
	if ok {
		o.value, o.present = m.state().Get(key)
	}
	return o, ok
}

func (l *mapLattice) decodeAnswer(answer []byte) (optional, error) {
	if len(answer) == 0 {
		return optional{}, nil
	}

	v, err := l.value.Decode(answer[1:])
	// A value from another build that this build cannot decode is treated as absent.
	if err != nil && validInOtherBuild(l.value, answer[1:]) {
		return optional{}, nil
	}

	return optional{v, err == nil}, err
}

func (l *mapLattice) all(ctx context.Context, h base) (all []encodedEntry, err error) {
	err = read(ctx, h, func(m *encodedMap) { all = slices.Collect(entriesOf(m)) })
	return all, err
}

func (l *mapLattice) describeWrite(ctx context.Context, request *wire.Asked) (set []encodedEntry, removed []encoding, err error) {
	op, err := l.ops.Decode(request.Op)
	if err != nil {
		return nil, nil, err
	}
	if len(op.Update) > 0 {
		return nil, nil, errIsUpdate
	}

	for _, e := range op.Set {
		key, errKey := l.elemType.codec.Decode([]byte(e.Key))
		value, errValue := l.value.Decode([]byte(e.Value))
		if err := errors.Join(errKey, errValue); err != nil {
			return nil, nil, err
		}

		set = append(set, encodedEntry{Key: key, Value: value})
	}

	_, keys := keysOf(op)
	removed, err = affectedByRemoval(ctx, request, l.elemType, keys, func(m *encodedMap) iter.Seq[string] {
		return liveKeys(m.Encoded(l.elemType.codec, l.value))
	})

	return set, removed, err
}

// element encodes an entry as dataflow graphs see it.
func (l *mapLattice) element(k, v encoding) encoding {
	return encode(flow.EntryCodec(l.elemType.codec, l.value), encodedEntry{Key: k, Value: v})
}

func (l *mapLattice) watch(ctx context.Context, h base, cursor *Cursor) iter.Seq2[Change[encoding], error] {
	return watch(ctx, h, cursor, func(m, delta *encodedMap) (c Change[encoding], _ bool) {
		m.JoinTrace(delta,
			func(k, v encoding) { c.Added = append(c.Added, l.element(k, v)) },
			func(k, v encoding) { c.Removed = append(c.Removed, l.element(k, v)) })
		return c, hasChanges(c)
	})
}

func (l *mapLattice) joinAndDiff(h base, dest wire.Object, delta []byte, report func(encoding, int, int64)) error {
	return joinInto(h, dest, delta, func(m, d *encodedMap) {
		reporter := func(weight int) func(k, v encoding) {
			return func(k, v encoding) {
				timestamp, _ := d.Timestamp(k)
				report(l.element(k, v), weight, timestamp)
			}
		}

		m.JoinTrace(d, reporter(+1), reporter(-1))
	})
}
