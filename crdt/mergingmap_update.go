package crdt

import "slices"

// RegisterMapUpdate is one update of a RegisterMapOp. It writes some fields of a record in a map of [NewMergingMap].
type RegisterMapUpdate[K comparable] struct {
	Key K
	// Record is what RegisterMap.Record has returned for the key. An update without one has no effect.
	Record RecordID
	// Fields are sorted by number, as [PickFields] returns them.
	Fields []FieldValue
	// Timestamp is in nanoseconds since 1970; filled by RegisterMap.Prepare.
	Timestamp int64
}

// stampUpdates returns a copy of updates, with timestamps above those of their records and of the writes that m holds for their
// keys. minTimestamp returns the lower bound for an update's timestamp, given its previous timestamp.
//
// An update that already has a timestamp is being prepared again, as at the commit of its transaction. If m has a write of the
// whole value (a Set) that is later than the update's Record, the update then applies to that Set. If m has a later removal, the
// update no longer refers to a record, and has no effect.
func stampUpdates[K comparable, V any](m *RegisterMap[K, V], updates []RegisterMapUpdate[K], minTimestamp func(given int64) int64) []RegisterMapUpdate[K] {
	updates = slices.Clone(updates)
	for i := range updates {
		u := &updates[i]
		if e, ok := m.entryMap().canonical[u.Key]; ok && u.Timestamp != 0 && e.stamp.timestamp > u.Record.Timestamp {
			u.Record = (RecordID{Timestamp: e.stamp.timestamp})
			if e.history != nil {
				u.Record.Hash = e.history.hash
			}
		}

		current, _ := m.Timestamp(u.Key)
		u.Timestamp = nextStamp(minTimestamp(u.Timestamp), max(current, u.Record.Timestamp))
	}

	return updates
}

// updateRecord returns the delta of an update, and false if it has no effect.
func updateRecord(id RecordID, fields []FieldValue, s stamp) (record, bool) {
	updates := make([]fieldUpdate, len(fields))
	for i, f := range fields {
		updates[i] = fieldUpdate{f, id, s}
	}
	return onlyUpdates(updates...), id.Hash != 0 && len(fields) > 0
}

func appendUpdate[K comparable](b []byte, u RegisterMapUpdate[K], keys Codec[K]) []byte {
	b = appendNested(b, 1, func(b []byte) []byte { return keys.Append(b, u.Key) })
	b = u.Record.append(appendUint(b, 2, zigzag(u.Timestamp)))
	for _, f := range u.Fields {
		b = f.append(b)
	}

	return b
}

// DecodeMergingMapOp is [DecodeRegisterMapOp] for a map of [NewMergingMap]. It also reads updates. Each of their fields must
// decode as a value that has only this field.
func DecodeMergingMapOp[K comparable, V any](b []byte, keys Codec[K], values Codec[V]) (RegisterMapOp[K, V], error) {
	updated := map[K]bool{}
	update := func(r reader, op RegisterMapOp[K, V]) (reader, RegisterMapOp[K, V]) {
		readUpdate(&r, &op, updated)
		return r, op
	}

	return decodeMapOp(b, RegisterMapOp[K, V]{keys: keys, values: values, merging: fieldMerger[V]{}}, update)
}

// updateReader reads one more update of an operation. It takes no pointers, which would make both arguments escape to the heap
// even for maps that do not merge by field.
type updateReader[K comparable, V any] = func(reader, RegisterMapOp[K, V]) (reader, RegisterMapOp[K, V])

// readUpdate reads one more update of op. updated has the keys of those before it.
func readUpdate[K comparable, V any](r *reader, op *RegisterMapOp[K, V], updated map[K]bool) {
	in := reader{message: "RegisterMapOp.Update", b: r.bytes()}
	var u RegisterMapUpdate[K]
	if in.required(1, "the key") {
		u.Key = decodeValue(&in, op.keys)
		checkKey(&in, u.Key)
	}

	u.Timestamp, u.Record, u.Fields = in.update(func(field []byte) {
		if _, err := op.values.Decode(field); err != nil {
			in.failWith(err, "a field")
		}
	})

	r.inner(&in)

	// Code that inspects an operation, such as an authorization rule or a hook, treats it either as updates or as Sets and
	// removals. So an operation must not mix the two.
	if len(op.Set)+len(op.Remove) > 0 || updated[u.Key] {
		r.fail("an operation with updates has no other writes, and each key once")
	}

	updated[u.Key] = true
	op.Update = push(r, op.Update, u, 16)
}

// update reads the fields of message RegisterMapOp.Update that follow the key.
func (r *reader) update(check func(field []byte)) (timestamp int64, id RecordID, fields []FieldValue) {
	for r.next(6) {
		switch r.num {
		case 2:
			timestamp = unzigzag(r.uint())
		case 4:
			id.Timestamp = unzigzag(r.uint())
		case 5:
			id.Hash = r.recordHash()
		case 6:
			f := r.fieldValue(check)
			if n := len(fields); n > 0 && fields[n-1].Number >= f.Number {
				r.fail("fields are not in order")
			}
			fields = append(fields, f)
		}
	}

	if len(fields) == 0 {
		r.fail("an update needs a field")
	}

	return timestamp, id, fields
}
