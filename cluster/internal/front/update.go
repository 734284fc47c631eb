package front

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	handles "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file has the shape of a map that merges by field. Its writes may have the member update, which writes exactly the fields
// that its JSON names. An update also names the record that it applies to, so the variable is read first, with the caller's
// rights.

var noRecord = Class{"NoRecord", 404}

// updater is the lattice of a map.
type updater interface {
	UpdateOp(ctx context.Context, e wire.Engine, id wire.ID, key []byte, fields []uint32, value []byte) (op []byte, err error)
}

// fieldUpdate writes some fields of one record. key and value are encoded.
type fieldUpdate struct {
	path, key, value string
	fields           []uint32 // their numbers, in ascending order
	nested           bool     // one of them is a struct
}

// MapCodec returns the codec of the states of a map whose keys and values stay encoded.
func MapCodec(mergesFields bool, keys crdt.Codec[string]) crdt.Codec[*crdt.RegisterMap[string, string]] {
	if mergesFields {
		return crdt.MergingMapCodec(keys, verbatim)
	}
	return crdt.RegisterMapCodec(keys, verbatim)
}

// mergingMap is a shape of its own, so that a web page without such a map does not link this file.
type mergingMap struct{ registerMap }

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

// updates takes the member update.
func (w *write) updates() (all []fieldUpdate) {
	seen := map[string]bool{}
	w.each("update", func(path string, json []byte) {
		key, json := w.keyed(path, json)
		u := fieldUpdate{path: path, key: key, value: w.encode(1, path+".value", json)}
		if seen[key] {
			w.fail(Wrong(path+".key", "the key comes twice. Give all its fields in one update"))
		}
		if seen[key] = true; w.err != nil {
			return
		}
		record := w.types[1]
		_ = transcode.Members(json, func(name string, _ []byte) error { // encode has checked the JSON and its names.
			f := record.Fields[record.FieldIndex(name)]
			u.fields, u.nested = append(u.fields, f.Number), u.nested || hasFields(f.Type)
			return nil
		})
		// The encoding omits a zero, so only the numbers tell it from an absent field.
		slices.Sort(u.fields)
		for _, number := range u.fields {
			w.content = wire.AppendUint(w.content, 3, number)
		}
		all = append(all, u)
	})
	return all
}

// updateOp returns the operation of some updates, or nil if they name no field. If one finds no record, none is made.
func (w *write) updateOp(all []fieldUpdate) []byte {
	if w.check() != nil {
		return nil
	}
	if slices.ContainsFunc(all, func(u fieldUpdate) bool { return u.nested }) {
		// A nested struct keeps the fields of other builds that the old one has (unknown.go).
		before, _ := replaced(w, w.types[1], MapCodec(true, w.keyCodec()))
		for i, u := range all {
			if old, has := before.Get(u.key); has {
				all[i].value = succeed(w.types[1], u.value, old)
			}
		}
	}
	// One update asks only for its record. Several share one read of the whole map, because each read counts against the quotas.
	records := w.Engine
	if len(all) > 1 && w.unread == nil {
		records, w.unread = w.snapshot()
	}
	var op crdt.RegisterMapOp[string, string]
	for i := 0; i < len(all) && w.unread == nil; i++ {
		one, err := w.recordUpdate(records, all[i])
		op.Update, w.unread = append(op.Update, one.Update...), err
	}
	if len(op.Update) == 0 {
		return nil
	}
	return crdt.AppendRegisterMapOp(nil, op, verbatim, verbatim)
}

func (w *write) recordUpdate(records wire.Engine, u fieldUpdate) (op crdt.RegisterMapOp[string, string], err error) {
	encoded, err := w.lattice.(updater).UpdateOp(w.ctx, records, w.id, []byte(u.key), u.fields, []byte(u.value))
	switch {
	case errors.Is(err, handles.ErrNoRecord):
		p := Refuse(noRecord, "%s has no record with the key %.100s. It may have been removed. Use put to create it", w.id.Kind(), w.element(u.key))
		p.Field = u.path + ".key"
		return op, p
	case err != nil || encoded == nil:
		return op, err
	}
	return crdt.DecodeMergingMapOp(encoded, verbatim, verbatim)
}

// snapshot is an engine that serves all reads from one state.
type snapshot struct {
	wire.Engine
	state wire.Object
}

func (s snapshot) Read(_ context.Context, _ wire.ID, use func(wire.Object)) error {
	use(s.state)
	return nil
}

func (w *write) snapshot() (wire.Engine, error) {
	state, err := stateBefore(w, crdt.Codec[wire.Object]{Decode: func(b []byte) (wire.Object, error) {
		state := w.lattice.New()
		_, err := state.Join(b)
		return state, err
	}})
	return snapshot{w.Engine, state}, err
}
