package variable

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file displays and redoes the changes of a map with MergeFields that the silos have refused. Package cluster/device calls
// it with the operation as it was originally prepared, and with the state that the device has now.

// mergingLattice is the lattice of a map with MergeFields. It is a separate type, so that plain maps do not link this file.
type mergingLattice struct{ *mapLattice }

// AsSets returns an operation in which each update has become a Set of the updated record. An update alone would show nothing.
// If the state has no record, the other fields are zero.
func (l mergingLattice) AsSets(state wire.Object, refused []byte) []byte {
	op, err := l.ops.Decode(refused)
	if err != nil {
		return refused
	}

	for _, u := range op.Update {
		value, _ := l.entries(state, u.Key).Get(u.Key)
		m := crdt.NewMergingMap(verbatim, verbatim)
		m.Set(0, 0, u.Key, value)
		u.Record, _ = m.Record(u.Key)
		m.Join(m.Prepare(mapOp{Update: []crdt.RegisterMapUpdate[string]{u}}, 0).Effect(0))
		value, _ = m.Get(u.Key)
		op.Set = append(op.Set, crdt.RegisterMapSet[string, string]{Key: u.Key, Value: value})
	}

	op.Update = nil
	return l.ops.Append(nil, op)
}

// Redone returns the operation that redoes a refused operation. An update names the record that the state shows. A Set
// incorporates the updates that were accepted without it, because it will create a new record, to which they do not apply.
func (l mergingLattice) Redone(state wire.Object, refused []byte) []byte {
	op, err := l.ops.Decode(refused)
	if err != nil {
		return refused
	}

	for i, u := range op.Update {
		if id, ok := l.entries(state, u.Key).Record(u.Key); ok {
			op.Update[i].Record = id
		}
	}

	for i, set := range op.Set {
		singleSet := op
		singleSet.Set = op.Set[i : i+1]
		singleSet.Remove = nil

		// The ledger may have moved the updates to before the Set's timestamp. An early timestamp keeps them, and the id stays
		// the same.
		record := singleSet.EffectAs(0, &crdt.Naming{Latest: 1})
		op.Set[i].Value = withUpdates(record, l.entries(state, set.Key), set.Key)
	}

	return l.ops.Append(nil, op)
}

// withUpdates returns the value of a key in record, after applying the updates of that record which stored contains. It skips
// other Sets and removals.
func withUpdates(record, stored *crdt.RegisterMap[string, string], key string) string {
	id, _ := record.Record(key)
	for _, part := range stored.Parts() {
		joined := record.Clone()
		joined.Join(part)
		if shown, _ := joined.Record(key); shown.Hash == id.Hash {
			record = joined
		}
	}

	value, _ := record.Get(key)
	return value
}

// entries returns what a state holds for an encoded key, as the writers encoded it.
func (l mergingLattice) entries(state wire.Object, key string) *crdt.RegisterMap[string, string] {
	return state.(interface{ state() *encodedMap }).state().Encoded(l.elemType.codec, l.value, key)
}
