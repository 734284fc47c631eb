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

// This is what MergeFields adds to the implementation of a Map (map_impl.go); crdt.NewMergingMap has the lattice. An update
// takes two steps. record reads the id of the MapHandle.Set that has created the record (crdt.RecordID), and as much of the value
// as is needed (map_record.go). update or patch then sends the fields with that id, so the replica that gets the write need not
// have the record.

// ErrNoRecord is the error of [MapHandle.Update] and [MapHandle.Patch] for a key that has no value.
var ErrNoRecord = errors.New("the key has no record to update: create one with Set")

var (
	errNoUpdates = fmt.Errorf("only a map that is declared with variable.MergeFields can be updated. Use Set: %w", wire.ErrUnsupported)
	errIsUpdate  = errors.New("the write updates fields of a record, which requires rules.Update, or a hook that asks variable.Patches")
)

// newMergingMap is newMap for a map with MergeFields.
//
//go:noinline
func newMergingMap(codecs any, keys, values *elementType, fieldNames map[uint32]string) sourceLattice {
	l := newMapLattice(codecs, keys, values, crdt.MergingMapCodec(keys.codec, values.codec),
		crdt.MergingMapCodec(verbatim, verbatim), crdt.DecodeMergingMapOp[string, string])
	l.fieldNames = fieldNames
	return asSource(mergingLattice{l}, flow.MergingMapElements(keys.codec, values.codec)).withValues(l.values)
}

func (l *mapLattice) mergesFields() bool { return l.fieldNames != nil }

// RecordFields returns the sorted names of the fields that updates can write, for package rules. It is nil without MergeFields.
func (l *mapLattice) RecordFields() []string { return slices.Sorted(maps.Values(l.fieldNames)) }

// update writes the fields in which the new value, changed, differs from the record r. It compares only the fields of this build,
// so it leaves those of other builds alone, even if the caller has dropped a grains.Unknown.
func (l *mapLattice) update(ctx context.Context, h base, r readRecord, changed encoding) error {
	known := slices.Collect(maps.Keys(l.fieldNames))
	before := crdt.PickFields(r.value.bytes(), known)
	var fields []crdt.FieldValue
	for i, f := range crdt.PickFields(changed.bytes(), known) {
		if f != before[i] {
			fields = append(fields, f)
		}
	}

	return l.writeFields(ctx, h, r, fields)
}

// patch writes the named fields of value to the record of a key, regardless of their current values.
func (l *mapLattice) patch(ctx context.Context, h base, key, value encoding, names []string) error {
	if !l.mergesFields() {
		return fmt.Errorf("variable %s: %w", h.id, errNoUpdates)
	}

	numbers := make([]uint32, len(names))
	for i, name := range names {
		number, ok := l.fieldNumber(name)
		if !ok {
			return fmt.Errorf("variable %s: its records store no field %q. Use variable.FieldOf with a stored field, or run grainc again", h.id, name)
		}
		numbers[i] = number
	}

	r, err := l.record(ctx, h, key, onlyFields(nil))
	if err != nil {
		return err
	}

	return l.writeFields(ctx, h, r, crdt.PickFields(value.bytes(), numbers))
}

// fieldNumber returns the number of the field with the given Go name.
func (l *mapLattice) fieldNumber(name string) (uint32, bool) {
	for number, known := range l.fieldNames {
		if known == name {
			return number, true
		}
	}

	return 0, false
}

// writeFields sends the update of some fields of r, unless there are none.
func (l *mapLattice) writeFields(ctx context.Context, h base, r readRecord, fields []crdt.FieldValue) error {
	if len(fields) == 0 {
		return nil
	}

	op := mapOp{Update: []crdt.RegisterMapUpdate[string]{{Key: r.key, Record: r.id, Fields: fields}}}
	return sendOperation(ctx, h, l.values, l.ops.Append(nil, op))
}

// BeginUpdates performs the read of [MapHandle.Update] for package cluster/internal/front, which serves variables as JSON and
// does not know their Go types. For each encoded key it returns an update without fields, and the encoded value with only the
// given fields. Both are zero if the key has no record.
func (l *mapLattice) BeginUpdates(ctx context.Context, e wire.Engine, id wire.ID, keys []string,
	fields []uint32) (updates []crdt.RegisterMapUpdate[string], values []string, err error) {
	decoded := make([]encoding, len(keys))
	for i, key := range keys {
		decoded[i], err = l.elemType.codec.Decode([]byte(key))
		if err != nil {
			return nil, nil, err
		}
	}

	all, err := l.records(ctx, base{e, id}, decoded, onlyFields(fields))
	if err != nil {
		return nil, nil, err
	}

	for _, r := range all {
		updates = append(updates, crdt.RegisterMapUpdate[string]{Key: r.key, Record: r.id})
		values = append(values, string(r.value))
	}

	return updates, values, nil
}

// encodedPatch is a [Patch] of encodings.
type encodedPatch struct {
	key, value encoding
	fields     []string
}

func (l *mapLattice) describeUpdates(request *wire.Asked) (all []encodedPatch, _ error) {
	op, err := l.ops.Decode(request.Op)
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
