package variable

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
)

// The leader of the ledger gives all last-writer-wins writes of a transaction one timestamp, if the variables are shared between
// regions (Global): see cluster/silo/internal/stamps. This file does that for the operations of registers and maps. Drafts
// (draft_lattice.go) need no code here, because crdt.Stamps changes them.
//
// Restamp takes the prepared operations of one transaction on one variable, in their order, and replaces them in the slice.
// Only the last write to each register or key gets the new timestamp. The earlier writes keep their timestamps, which must be
// lower.

// Restamp gives the last operation the new timestamp.
func (l *registerLattice) Restamp(ops [][]byte, timestamp int64) error {
	last := &ops[len(ops)-1]
	op, err := crdt.DecodeRegisterOp(*last, verbatim)
	if err != nil {
		return err
	}

	op.Timestamp = timestamp
	*last = crdt.AppendRegisterOp(nil, op, verbatim)
	return nil
}

// Restamp gives the new timestamp to the last Set or removal of each key, and to the updates that follow it.
//
// In a map with MergeFields, the id of a record depends on the timestamp of the Set that has created it. An update of a record
// that the transaction has created still finds the record, because the ledger applies an update to any Set whose timestamp is
// later than that of the Set which the update names.
func (l *mapLattice) Restamp(ops [][]byte, newTimestamp int64) error {
	decoded := make([]mapOp, len(ops))
	for i, op := range ops {
		var err error
		decoded[i], err = l.ops.Decode(op)
		if err != nil {
			return err
		}
	}

	replaced := map[string]bool{} // the keys that a later write sets or removes
	restamp := func(key string, timestamp *int64) {
		if !replaced[key] {
			*timestamp = newTimestamp
			replaced[key] = true
		}
	}

	updates := map[string]*crdt.RegisterMapUpdate[string]{} // the last update of each key
	for i := len(decoded) - 1; i >= 0; i-- {
		op := &decoded[i]
		for j := len(op.Set) - 1; j >= 0; j-- {
			restamp(op.Set[j].Key, &op.Set[j].Timestamp)
		}

		for j := len(op.Remove) - 1; j >= 0; j-- {
			restamp(op.Remove[j].Key, &op.Remove[j].Timestamp)
		}

		// The ledger gives an update a timestamp above the earlier updates of its record. So those are merged into the last
		// update.
		remaining := make([]crdt.RegisterMapUpdate[string], 0, len(op.Update)) // updates points into it, so it must not grow
		for _, u := range op.Update {
			switch last := updates[u.Key]; {
			case replaced[u.Key]:
				remaining = append(remaining, u)
			case last != nil:
				last.Fields = withEarlierFields(last.Fields, u.Fields)
			default:
				u.Timestamp = newTimestamp
				remaining = append(remaining, u)
				updates[u.Key] = &remaining[len(remaining)-1]
			}
		}

		op.Update = remaining
	}

	for i, op := range decoded {
		ops[i] = l.ops.Append(nil, op)
	}

	return nil
}

// withEarlierFields adds to fields the entries of earlier that it lacks. Both lists and the result are sorted by field number.
func withEarlierFields(fields, earlier []crdt.FieldValue) []crdt.FieldValue {
	byNumber := func(a, b crdt.FieldValue) int { return cmp.Compare(a.Number, b.Number) }
	for _, f := range earlier {
		if i, found := slices.BinarySearchFunc(fields, f, byNumber); !found {
			fields = slices.Insert(fields, i, f)
		}
	}

	return fields
}
