package front

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file implements the Shape (the JSON adapter) of a map that merges by field: its values are records (structs), and concurrent
// writes to different fields all take effect. Its writes may have the member "update", which writes exactly the fields that its
// JSON names. An update also identifies the record that it applies to, so that record is read first, with the caller's permissions.

var noRecordClass = Class{"NoRecord", 404}

// updater is implemented by the lattice of a map.
type updater interface {
	BeginUpdates(ctx context.Context, e wire.Engine, id wire.ID, keys []string,
		fields []uint32) (updates []crdt.RegisterMapUpdate[string], values []string, err error)
}

// fieldUpdate writes some fields of one record. key and value are encoded.
type fieldUpdate struct {
	path, key, value string
	fields           []uint32 // the field numbers, in ascending order
}

// MapCodec returns the codec of the states of a map whose keys and values stay encoded.
func MapCodec(mergesFields bool, keys crdt.Codec[string]) crdt.Codec[*crdt.RegisterMap[string, string]] {
	if mergesFields {
		return crdt.MergingMapCodec(keys, verbatim)
	}
	return crdt.RegisterMapCodec(keys, verbatim)
}

// mergingMap is a separate Shape, so that a web page without such a map does not link this file.
type mergingMap struct{ registerMap }

// mergingShape is implemented by the Shape of every variable that has mergesFields set.
type mergingShape interface {
	stateCodec(keys crdt.Codec[string]) crdt.Codec[*crdt.RegisterMap[string, string]]
}

func (mergingMap) stateCodec(keys crdt.Codec[string]) crdt.Codec[*crdt.RegisterMap[string, string]] {
	return crdt.MergingMapCodec(keys, verbatim)
}

// mapCodec is like MapCodec, for a variable that is a map. It links the codec of merging maps only if their Shape is linked.
func (v *variable) mapCodec(keys crdt.Codec[string]) crdt.Codec[*crdt.RegisterMap[string, string]] {
	if v.mergesFields {
		return v.shape.(mergingShape).stateCodec(keys)
	}
	return crdt.RegisterMapCodec(keys, verbatim)
}

func (m mergingMap) operation(w *write) []byte {
	updates := w.updates()
	whole := m.registerMap.operation(w)
	if len(updates) == 0 {
		return whole
	}

	if whole != nil {
		w.fail(Wrong("update", "a write cannot combine update with put or delete. Send two writes"))
	}

	return w.updateOp(updates)
}

// updates consumes the member "update", and returns its entries.
func (w *write) updates() (all []fieldUpdate) {
	seen := map[string]bool{}
	w.each("update", func(path string, json []byte) {
		key, json := w.parseEntry(path, json)
		u := fieldUpdate{path: path, key: key, value: w.encode(1, path+".value", json)}
		if seen[key] {
			w.fail(Wrong(path+".key", "the key comes twice. Give all its fields in one update"))
		}

		seen[key] = true
		if w.err != nil {
			return
		}

		record := w.types[1]
		_ = transcode.Members(json, func(name string, _ []byte) error { // encode has checked the JSON and its names.
			u.fields = append(u.fields, record.Fields[record.FieldIndex(name)].Number)
			return nil
		})

		// The encoding omits zero values, so only the field numbers distinguish a zero field from an absent one.
		slices.Sort(u.fields)
		for _, number := range u.fields {
			w.canonical = wire.AppendUint(w.canonical, 3, number)
		}

		all = append(all, u)
	})

	return all
}

// inheritingFields returns the updated fields whose old values are needed: a nested struct keeps the fields of other builds that
// the old one has (unknown.go). The rest of a record is not read, because it may be larger than a message.
func (w *write) inheritingFields(all []fieldUpdate) (numbers []uint32) {
	if !w.keepsUnknown() {
		return nil
	}

	for _, f := range w.types[1].Fields {
		updates := func(u fieldUpdate) bool { return slices.Contains(u.fields, f.Number) }
		if hasFields(f.Type) && slices.ContainsFunc(all, updates) {
			numbers = append(numbers, f.Number)
		}
	}

	return numbers
}

// updateOp returns the operation for the updates, or nil if they name no field. If the record of any update is missing, no update
// is applied.
func (w *write) updateOp(all []fieldUpdate) []byte {
	if w.check() != nil {
		return nil
	}

	keys := make([]string, len(all))
	for i, u := range all {
		keys[i] = u.key
	}

	inheriting := w.inheritingFields(all)
	recordUpdates, before, err := w.lattice.(updater).BeginUpdates(w.ctx, w.Engine, w.id, keys, inheriting)
	w.stateErr = err

	if err != nil {
		return nil
	}

	var op crdt.RegisterMapOp[string, string]
	for i, u := range all {
		if recordUpdates[i].Record == (crdt.RecordID{}) {
			p := Refuse(noRecordClass, "%s has no record with the key %.100s. It may have been removed. Use put to create it", w.id.Kind(), w.element(u.key))
			p.Field = u.path + ".key"
			w.stateErr = p
			return nil
		}

		if len(inheriting) > 0 {
			u.value = inheritStored(w.types[1], u.value, before[i])
		}

		recordUpdates[i].Fields = crdt.PickFields([]byte(u.value), u.fields)
		if len(u.fields) > 0 {
			op.Update = append(op.Update, recordUpdates[i])
		}
	}

	if len(op.Update) == 0 {
		return nil
	}

	return crdt.AppendRegisterMapOp(nil, op, verbatim, verbatim)
}
