package variable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is what MergeFields adds to the engine of a Map; crdt.NewMergingMap has the lattice. An update takes two steps. record
// reads the value, and the id of the Set that has created it. update then sends the changed fields with that id, so the replica
// that gets the write need not have the record.

// ErrNoRecord is the error of [MapHandle.Update] for a key that has no value.
var ErrNoRecord = errors.New("the key has no record to update: create one with Set")

var (
	errNoUpdates = fmt.Errorf("only a map that is declared with variable.MergeFields can be updated. Use Set: %w", wire.ErrUnsupported)
	errIsUpdate  = errors.New("the write updates fields of a record, which requires rules.Update, or a hook that asks variable.Patches")
)

// newMergingMap is newMap for a map with MergeFields.
//
//go:noinline
func newMergingMap(codecs any, keys, values *elementType, fieldNames map[uint32]string) sourceLattice {
	l := newMapLattice(codecs, keys, values, crdt.MergingMapCodec(keys.codec, values.codec), crdt.MergingMapCodec(verbatim, verbatim), crdt.DecodeMergingMapOp[string, string])
	l.fieldNames = fieldNames
	others := l.answers
	l.answers = func(m *encodedMap, q question, arguments [][]byte, mask string) ([]byte, error) {
		if q != askRecord || len(arguments) == 0 || keys.differs(mask) {
			return others(m, q, arguments, mask)
		}
		return l.answerRecords(m, arguments)
	}
	return asSource(mergingLattice{l}, flow.MergingMapElements(keys.codec, values.codec)).with(l.values)
}

func (l *mapLattice) merges() bool { return l.fieldNames != nil }

// RecordFields returns the sorted names of the fields that updates can write, for package rules. It is nil without MergeFields.
func (l *mapLattice) RecordFields() []string { return slices.Sorted(maps.Values(l.fieldNames)) }

// readRecord is a record as an update has read it.
type readRecord struct {
	// key is in the bytes of the Set's writer, whose build may know other fields of the key.
	key   string
	id    crdt.RecordID
	value encoding
}

func (l *mapLattice) record(ctx context.Context, h base, key encoding) (readRecord, error) {
	all, err := l.records(ctx, h, []encoding{key})
	if err != nil {
		return readRecord{}, err
	}
	if all[0].id.Hash == 0 {
		return readRecord{}, fmt.Errorf("variable %s: %w", h.id, ErrNoRecord)
	}
	return all[0], nil
}

// records returns the result of findRecord for each key. It takes one read, unless the records do not fit into one message.
func (l *mapLattice) records(ctx context.Context, h base, keys []encoding) ([]readRecord, error) {
	if !l.merges() {
		return nil, fmt.Errorf("variable %s: %w", h.id, errNoUpdates)
	}
	arguments := func(any) (all [][]byte) {
		for _, key := range keys {
			all = append(all, key.bytes())
		}
		return all
	}
	find := func(m *encodedMap) (all []readRecord) {
		for _, key := range keys {
			all = append(all, l.findRecord(m, key))
		}
		return all
	}
	all, err := ask(ctx, h, askRecord, arguments, find, func(answer []byte) ([]readRecord, error) {
		m, err := l.states.Decode(answer)
		return find(m), err
	})
	if len(keys) < 2 || !errors.Is(err, wire.ErrTooLarge) {
		return all, err
	}
	first, err := l.records(ctx, h, keys[:len(keys)/2])
	if err != nil {
		return nil, err
	}
	second, err := l.records(ctx, h, keys[len(keys)/2:])
	return append(first, second...), err
}

// answerRecords answers askRecord. It encodes each record once, however often the question names it.
func (l *mapLattice) answerRecords(m *encodedMap, keys [][]byte) ([]byte, error) {
	wanted := make([]string, len(keys))
	for i, b := range keys {
		key, err := l.elemType.codec.Decode(b)
		if err != nil {
			return nil, err
		}
		wanted[i] = string(key)
	}
	slices.Sort(wanted)
	return m.Encoded(l.elemType.codec, l.value, slices.Compact(wanted)...).Append(nil, verbatim, verbatim), nil
}

// findRecord returns the record that m shows for a key. It is zero if there is none.
func (l *mapLattice) findRecord(m *encodedMap, key encoding) readRecord {
	if id, ok := m.Record(key); ok {
		value, _ := m.Get(key)
		variants := m.Encoded(l.elemType.codec, l.value, string(key))
		for written := range liveKeys(variants) {
			if its, _ := variants.Record(written); its == id {
				return readRecord{written, id, value}
			}
		}
	}
	return readRecord{}
}

// update writes the fields in which changed differs from r. It compares only the fields of this build, so it leaves those of
// other builds alone, even if the caller has dropped a grains.Unknown.
func (l *mapLattice) update(ctx context.Context, h base, r readRecord, changed encoding) error {
	known := slices.Collect(maps.Keys(l.fieldNames))
	before := crdt.PickFields(r.value.bytes(), known)
	var fields []crdt.FieldValue
	for i, f := range crdt.PickFields(changed.bytes(), known) {
		if f != before[i] {
			fields = append(fields, f)
		}
	}
	if len(fields) == 0 {
		return nil
	}
	op := mapOp{Update: []crdt.RegisterMapUpdate[string]{{Key: r.key, Record: r.id, Fields: fields}}}
	return sendOperation(ctx, h, l.values, l.ops.Append(nil, op))
}

// BeginUpdates is the read of [MapHandle.Update] for package cluster/internal/front, which has no Go types. For each encoded key
// it returns an update without fields, and the encoded value. Both are zero if the key has no record.
func (l *mapLattice) BeginUpdates(ctx context.Context, e wire.Engine, id wire.ID, keys []string) (updates []crdt.RegisterMapUpdate[string], values []string, err error) {
	decoded := make([]encoding, len(keys))
	for i, key := range keys {
		if decoded[i], err = l.elemType.codec.Decode([]byte(key)); err != nil {
			return nil, nil, err
		}
	}
	all, err := l.records(ctx, base{e, id}, decoded)
	if err != nil {
		return nil, nil, err
	}
	for _, r := range all {
		updates, values = append(updates, crdt.RegisterMapUpdate[string]{Key: r.key, Record: r.id}), append(values, string(r.value))
	}
	return updates, values, nil
}

// encodedPatch is a [Patch] of encodings.
type encodedPatch struct {
	key, value encoding
	fields     []string
}

func (l *mapLattice) judgedUpdates(a *wire.Asked) (all []encodedPatch, _ error) {
	op, err := l.ops.Decode(a.Op)
	if err != nil {
		return nil, err
	}
	for _, u := range op.Update {
		key, errKey := l.elemType.codec.Decode([]byte(u.Key))
		value, errValue := l.value.Decode(crdt.JoinFields(u.Fields))
		if err := errors.Join(errKey, errValue); err != nil {
			return nil, err
		}
		p := encodedPatch{key: key, value: value}
		for _, f := range u.Fields {
			name, known := l.fieldNames[f.Number]
			if !known {
				name = fmt.Sprint("#", f.Number)
			}
			p.fields = append(p.fields, name)
		}
		all = append(all, p)
	}
	return all, nil
}
