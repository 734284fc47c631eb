package crdt

import "math"

// RegisterMapSet is one write of a RegisterMapOp.
type RegisterMapSet[K comparable, V any] struct {
	Key   K
	Value V
	// Timestamp is in nanoseconds since 1970; filled by RegisterMap.Prepare.
	Timestamp int64
}

// RegisterMapRemove is one remove of a RegisterMapOp.
type RegisterMapRemove[K comparable] struct {
	Key K
	// Timestamp is in nanoseconds since 1970; filled by RegisterMap.Prepare.
	Timestamp int64
}

// RegisterMapOp is a list of writes that has not been assigned a replica id yet. A transaction records it. Removes come first,
// then Sets in order: of several writes of one key, the last wins.
//
// Update is for the maps of [NewMergingMap]. An operation with updates has no other writes, and updates each key once.
type RegisterMapOp[K comparable, V any] struct {
	Set    []RegisterMapSet[K, V]
	Remove []RegisterMapRemove[K]
	Update []RegisterMapUpdate[K]

	keys    Codec[K]
	values  Codec[V]
	merging merger[V]
	// prepared is the field Set as it was before ObserveLate, or nil. It is kept because the id of a record (RecordID) includes a
	// hash of the original timestamp, and must not change.
	prepared []RegisterMapSet[K, V]
}

// Prepare returns op with a timestamp for every entry. This is now, or just above the write that the entry replaces,
// in the map or earlier in op, if that is later. A key that does not equal itself, such as NaN, causes a panic.
func (m *RegisterMap[K, V]) Prepare(op RegisterMapOp[K, V], now int64) RegisterMapOp[K, V] {
	if m != nil {
		op.keys = m.keys
		op.values = m.values
		op.merging = m.merging
	}

	last := make(map[K]int64, len(op.Set)+len(op.Remove))
	nextTimestamp := func(k K) int64 {
		mustEqualItself(k)
		current, ok := last[k]
		if !ok {
			current, ok = m.Timestamp(k)
			if !ok {
				current = math.MinInt64
			}
		}

		last[k] = nextStamp(now, current)
		return last[k]
	}

	removes := make([]RegisterMapRemove[K], len(op.Remove))
	for i, e := range op.Remove {
		removes[i] = RegisterMapRemove[K]{e.Key, nextTimestamp(e.Key)}
	}

	sets := make([]RegisterMapSet[K, V], len(op.Set))
	for i, e := range op.Set {
		sets[i] = RegisterMapSet[K, V]{e.Key, e.Value, nextTimestamp(e.Key)}
	}

	op.Set = sets
	op.Remove = removes
	op.prepared = nil
	op.Update = stampUpdates(m, op.Update, func(int64) int64 { return now })

	return op
}

// Effect returns the delta, or nil if op has no entries. It needs no state.
func (op RegisterMapOp[K, V]) Effect(actor Actor) *RegisterMap[K, V] { return op.EffectAs(actor, nil) }

// putLater stores e unless the key has a later stamp (timestamp, then replica id). With equal stamps, which occur only in an
// operation that was not prepared, the entry that is stored last wins.
func (m *RegisterMap[K, V]) putLater(k K, e mapEntry[V]) {
	if old, ok := m.entries.canonical[k]; !ok || old.stamp.compare(e.stamp) <= 0 {
		m.put(canonical(k), e)
	}
}

// AppendRegisterMapOp appends the encoding of op, message RegisterMapOp of crdt.proto.
func AppendRegisterMapOp[K comparable, V any](b []byte, op RegisterMapOp[K, V], keys Codec[K], values Codec[V]) []byte {
	b = appendVersion(b)
	for _, e := range op.Set {
		b = appendNested(b, 2, func(b []byte) []byte {
			b = appendNested(b, 1, func(b []byte) []byte { return keys.Append(b, e.Key) })
			b = appendUint(b, 2, zigzag(e.Timestamp))
			return appendNested(b, 3, func(b []byte) []byte { return values.Append(b, e.Value) })
		})
	}

	for _, e := range op.Remove {
		b = appendNested(b, 3, func(b []byte) []byte {
			b = appendNested(b, 1, func(b []byte) []byte { return keys.Append(b, e.Key) })
			return appendUint(b, 2, zigzag(e.Timestamp))
		})
	}

	for _, u := range op.Update {
		b = appendNested(b, 4, func(b []byte) []byte { return appendUpdate(b, u, keys) })
	}

	return b
}

// DecodeRegisterMapOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeRegisterMapOp[K comparable, V any](b []byte, keys Codec[K], values Codec[V]) (RegisterMapOp[K, V], error) {
	return decodeMapOp(b, RegisterMapOp[K, V]{keys: keys, values: values}, nil)
}

// decodeMapOp reads the writes of op, whose codecs must be set. update reads one update, and is nil unless the map is from
// NewMergingMap.
func decodeMapOp[K comparable, V any](b []byte, op RegisterMapOp[K, V], update updateReader[K, V]) (RegisterMapOp[K, V], error) {
	r := reader{message: "RegisterMapOp", b: b}
	r.version()

	for r.next(2, 3, 4) {
		if r.num == 4 && update != nil {
			r, op = update(r, op)
			continue
		}

		in := reader{message: "RegisterMapOp.Entry", b: r.bytes()}
		var e RegisterMapSet[K, V]
		var hasKey, hasValue bool
		for in.next() {
			switch in.num {
			case 1:
				e.Key = decodeValue(&in, op.keys)
				hasKey = true
				checkKey(&in, e.Key)
			case 2:
				e.Timestamp = unzigzag(in.uint())
			case 3:
				if peek := in; op.merging != nil {
					peek.fields()
					in.err = peek.err
				}

				e.Value = decodeValue(&in, op.values)
				hasValue = true
			}
		}

		if in.err == nil && (!hasKey || hasValue != (r.num == 2)) {
			in.fail("a set needs key and value, a remove the key alone")
		}

		r.inner(&in)
		switch r.num {
		case 2:
			op.Set = push(&r, op.Set, e, 4)
		case 3:
			op.Remove = push(&r, op.Remove, RegisterMapRemove[K]{e.Key, e.Timestamp}, 2)
		default:
			r.unknown()
		}
	}

	return finished(&r, op)
}
