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
		if q != askRecord || len(arguments) != 1 || keys.differs(mask) {
			return others(m, q, arguments, mask)
		}
		return m.Encoded(keys.codec, values.codec, string(arguments[0])).Append(nil, verbatim, verbatim), nil
	}
	return asSource(l, flow.MergingMapElements(keys.codec, values.codec)).with(l.values)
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
	if !l.merges() {
		return readRecord{}, fmt.Errorf("variable %s: %w", h.id, errNoUpdates)
	}
	find := func(m *encodedMap) readRecord { return l.findRecord(m, key) }
	r, err := ask(ctx, h, askRecord, func(any) [][]byte { return [][]byte{key.bytes()} }, find, func(answer []byte) (readRecord, error) {
		m, err := l.states.Decode(answer)
		return find(m), err
	})
	if err == nil && r.id.Hash == 0 {
		err = fmt.Errorf("variable %s: %w", h.id, ErrNoRecord)
	}
	return r, err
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
	return sendOperation(ctx, h, l.values, l.updateOp(r, fields))
}

func (l *mapLattice) updateOp(r readRecord, fields []crdt.FieldValue) []byte {
	return l.ops.Append(nil, mapOp{Update: []crdt.RegisterMapUpdate[string]{{Key: r.key, Record: r.id, Fields: fields}}})
}

// UpdateOp is [MapHandle.Update] for package cluster/internal/front, which has no Go types. It reads the record of an encoded
// key, and returns the operation that copies the fields with these numbers from an encoded value. That is nil if there are none.
func (l *mapLattice) UpdateOp(ctx context.Context, e wire.Engine, id wire.ID, key []byte, fields []uint32, value []byte) ([]byte, error) {
	k, err := l.elemType.codec.Decode(key)
	if err != nil {
		return nil, err
	}
	r, err := l.record(ctx, base{e, id}, k)
	if err != nil || len(fields) == 0 {
		return nil, err
	}
	return l.updateOp(r, crdt.PickFields(value, fields)), nil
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
