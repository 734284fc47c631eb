package variable

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lets a device display and redo (edge.Refusal) its changes of a map with MergeFields that the silos have refused. In
// this file, a Set is a write of a whole record (MapHandle.Set), and an update writes some of its fields. Package cluster/device
// calls it with the operation as it was originally prepared, and with the state that the device has now.

// mergingLattice is the lattice of a map with MergeFields. It is a separate type, so that plain maps do not link this file.
type mergingLattice struct{ *mapLattice }

// AsSets returns an operation in which each update has become a Set of the updated record. The refused operation is displayed on
// its own, and an update without its record would show nothing. If the state has no record, the other fields are zero.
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
// incorporates the updates that the silos accepted although they refused the Set, because it will create a new record, to which
// they do not apply.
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

		// The ledger may have lowered the timestamps of the updates to below that of the Set. So the Set gets the earliest
		// timestamp here (Latest: 1), which lets the updates apply. The hash in the record's id stays the same.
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
		if visibleID, _ := joined.Record(key); visibleID.Hash == id.Hash {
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
