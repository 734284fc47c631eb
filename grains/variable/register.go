package variable

import (
	"context"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// RegisterHandle is a handle on a last-writer-wins register: of concurrent writes, the one with the later timestamp
// wins on every replica.
type RegisterHandle[V comparable] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[V]
	base
}

// Register declares a last-writer-wins register.
func Register[V comparable](name string, options ...Option) Var[*RegisterHandle[V]] {
	return Var[*RegisterHandle[V]]{declared[*RegisterHandle[V]]{Name: name}, chosen(options), func(p Place, id wire.ID) *RegisterHandle[V] {
		return &RegisterHandle[V]{base: at(p, id)}
	}}
}

// RegisterKind returns the kind of a register, for generated code.
func RegisterKind[V comparable](v Var[*RegisterHandle[V]], value wire.Codec[V]) wire.Kind {
	return source(v, newRegisterLattice(value), flow.RegisterElements(value))
}

// RegisterKindBy returns the kind of a family of registers, for generated code.
func RegisterKindBy[K, V comparable](f Family[K, *RegisterHandle[V]], value wire.Codec[V]) wire.Kind {
	return sourceBy(f, newRegisterLattice(value), flow.RegisterElements(value))
}

// Set writes v, with a timestamp that is later than that of what the nearest replica holds, whatever that
// replica's clock says.
func (h *RegisterHandle[V]) Set(ctx context.Context, v V) error {
	l, err := lattice[*registerLattice[V]](h.base)
	if err != nil {
		return err
	}
	return h.engine.Mutate(ctx, h.id, l.ops.Append(nil, crdt.RegisterOp[V]{Value: v}))
}

// Value is what was written last, as far as the nearest replica knows; set is false if nothing was.
func (h *RegisterHandle[V]) Value(ctx context.Context) (v V, set bool, err error) {
	err = read(ctx, h.base, func(r *crdt.Register[V]) { v, set = r.Get() })
	return v, set, err
}

// Read calls use with the register at the nearest replica, which has the time of its write too. use must neither change nor
// keep it.
func (h *RegisterHandle[V]) Read(ctx context.Context, use func(*crdt.Register[V])) error {
	return read(ctx, h.base, use)
}

// registerLattice is a register as hosts know it.
type registerLattice[V any] = typed[*crdt.Register[V], crdt.RegisterOp[V]]

func newRegisterLattice[V any](value wire.Codec[V]) *registerLattice[V] {
	type operation = crdt.RegisterOp[string]
	// stamped returns a register with the same stamp, which is all that an operation observes.
	stamped := func(r *crdt.Register[V]) *crdt.Register[string] {
		if r.IsEmpty() {
			return nil
		}
		return crdt.NewRegister(verbatim).Set(r.Timestamp(), r.Actor(), "")
	}
	return &registerLattice[V]{
		states: crdt.RegisterCodec(value), ops: registerOps(value),
		shows: func(r *crdt.Register[V]) bool { return !r.IsEmpty() },
		operations: &operator[*crdt.Register[V], *crdt.Register[string], operation]{
			ops: registerOps(crdt.EncodedCodec(value)), deltas: crdt.RegisterCodec(verbatim), effect: signed(operation.EffectAs),
			admit: func(op operation, r *crdt.Register[V], a *crdt.Admission) { a.Writes(op.Timestamp, r.Timestamp()) },
			prepare: func(r *crdt.Register[V], op operation, now int64) operation {
				return prepareRegister(stamped(r), op, now)
			},
			late: late(func(r *crdt.Register[V], op operation) operation { return stamped(r).ObserveLate(op) }, nil),
		},
	}
}

func registerOps[V any](value wire.Codec[V]) wire.Codec[crdt.RegisterOp[V]] {
	return wire.Codec[crdt.RegisterOp[V]]{
		Append: func(b []byte, op crdt.RegisterOp[V]) []byte { return crdt.AppendRegisterOp(b, op, value) },
		Decode: func(b []byte) (crdt.RegisterOp[V], error) { return crdt.DecodeRegisterOp(b, value) },
	}
}

// MapHandle is a handle on a map of last-writer-wins registers. Concurrent writes are resolved for each key
// separately.
type MapHandle[K, V comparable] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[flow.Entry[K, V]]
	base
}

// Map declares a map of last-writer-wins registers. As a source of graphs it is the collection of its entries.
func Map[K, V comparable](name string, options ...Option) Var[*MapHandle[K, V]] {
	return Var[*MapHandle[K, V]]{declared[*MapHandle[K, V]]{Name: name}, chosen(options), func(p Place, id wire.ID) *MapHandle[K, V] {
		return &MapHandle[K, V]{base: at(p, id)}
	}}
}

// MapKind returns the kind of a map, for generated code.
func MapKind[K, V comparable](v Var[*MapHandle[K, V]], key wire.Codec[K], value wire.Codec[V]) wire.Kind {
	return source(v, newMapLattice(key, value), flow.RegisterMapElements(key, value))
}

// MapKindBy returns the kind of a family of maps, for generated code.
func MapKindBy[F, K, V comparable](f Family[F, *MapHandle[K, V]], key wire.Codec[K], value wire.Codec[V]) wire.Kind {
	return sourceBy(f, newMapLattice(key, value), flow.RegisterMapElements(key, value))
}

// Set writes v under k.
func (h *MapHandle[K, V]) Set(ctx context.Context, k K, v V) error {
	return h.mutate(ctx, crdt.RegisterMapOp[K, V]{Set: []crdt.RegisterMapSet[K, V]{{Key: k, Value: v}}})
}

// Remove removes the keys and their values. If a key is set at the same time, the later timestamp wins.
func (h *MapHandle[K, V]) Remove(ctx context.Context, k ...K) error {
	var op crdt.RegisterMapOp[K, V]
	for _, k := range k {
		op.Remove = append(op.Remove, crdt.RegisterMapRemove[K]{Key: k})
	}
	return h.mutate(ctx, op)
}

// Get returns the value of k. held is false if there is none.
func (h *MapHandle[K, V]) Get(ctx context.Context, k K) (v V, held bool, err error) {
	return get[*crdt.RegisterMap[K, V]](ctx, h.base, k)
}

// All returns a copy of the entries, as they are now, in an order that equal maps share.
func (h *MapHandle[K, V]) All(ctx context.Context) (iter.Seq2[K, V], error) {
	var all []flow.Entry[K, V]
	err := read(ctx, h.base, func(m *crdt.RegisterMap[K, V]) {
		for k, v := range m.All() {
			all = append(all, flow.Entry[K, V]{Key: k, Value: v})
		}
	})
	return func(yield func(K, V) bool) {
		for e := range slices.Values(all) {
			if !yield(e.Key, e.Value) {
				return
			}
		}
	}, err
}

func (h *MapHandle[K, V]) mutate(ctx context.Context, op crdt.RegisterMapOp[K, V]) error {
	l, err := lattice[*mapLattice[K, V]](h.base)
	if err != nil || len(op.Set)+len(op.Remove) == 0 {
		return err
	}
	var encoded mapOp
	for _, e := range op.Set {
		k, v := l.sees.codec.Append(nil, e.Key), l.value.Append(nil, e.Value)
		encoded.Set = append(encoded.Set, crdt.RegisterMapSet[string, string]{Key: string(k), Value: string(v), Timestamp: e.Timestamp})
	}
	for _, e := range op.Remove {
		encoded.Remove = append(encoded.Remove, mapRemove{Key: string(l.sees.codec.Append(nil, e.Key)), Timestamp: e.Timestamp})
	}
	if len(encoded.Remove) > 0 {
		if mark, ok := l.sees.mark(encoded.Remove[0].Key); ok {
			encoded.Remove = append(encoded.Remove, mapRemove{Key: mark, Timestamp: encoded.Remove[0].Timestamp})
		}
	}
	return h.engine.Mutate(ctx, h.id, l.ops.Append(nil, encoded))
}

// mapLattice is a map of registers as hosts know it.
type mapLattice[K, V comparable] struct {
	typed[*crdt.RegisterMap[K, V], mapOp]
	sees  *sight[K]
	value wire.Codec[V]
}

// The operations of maps have keys and values as bytes.
type (
	mapOp     = crdt.RegisterMapOp[string, string]
	mapRemove = crdt.RegisterMapRemove[string]
)

func newMapLattice[K, V comparable](key wire.Codec[K], value wire.Codec[V]) *mapLattice[K, V] {
	sees, keys, values := newSight(key), crdt.EncodedCodec(key), crdt.EncodedCodec(value)
	ops := wire.Codec[mapOp]{
		Append: func(b []byte, op mapOp) []byte { return crdt.AppendRegisterMapOp(b, op, keys, values) },
		Decode: func(b []byte) (mapOp, error) { return crdt.DecodeRegisterMapOp(b, keys, values) },
	}
	return &mapLattice[K, V]{typed[*crdt.RegisterMap[K, V], mapOp]{
		states: crdt.RegisterMapCodec(key, value), ops: ops,
		answers: mapAnswers(sees, value), arguments: entryCodec[K, V]{key, value}, mask: sees.mask,
		shows: func(m *crdt.RegisterMap[K, V]) bool { return m.Len() > 0 },
		operations: &operator[*crdt.RegisterMap[K, V], *crdt.RegisterMap[string, string], mapOp]{
			ops: ops, deltas: crdt.RegisterMapCodec(verbatim, verbatim), effect: signed(mapOp.EffectAs),
			admit: func(op mapOp, m *crdt.RegisterMap[K, V], a *crdt.Admission) { admitMap(op, m, key, a) },
			prepare: func(m *crdt.RegisterMap[K, V], op mapOp, now int64) mapOp {
				set, removed := keysOf(op)
				removed, mask := unmarked(removed)
				part := m.Encoded(key, value, sees.among(mask, slices.Concat(set, removed))...)
				if op.Remove = op.Remove[:len(removed)]; len(removed) > 0 {
					meant := eachOnce(sees.meant(mask, liveKeys(part), removed))
					for _, e := range op.Remove {
						for _, other := range meant(e.Key) {
							if other != e.Key {
								op.Remove = append(op.Remove, mapRemove{Key: other, Timestamp: e.Timestamp})
							}
						}
					}
				}
				return prepareMap(part, op, now)
			},
			late: late(func(m *crdt.RegisterMap[K, V], op mapOp) mapOp {
				return m.Encoded(key, value, slices.Concat(keysOf(op))...).ObserveLate(op)
			}, nil),
		},
	}, sees, value}
}

func keysOf(op mapOp) (set, removed []string) {
	for _, e := range op.Set {
		set = append(set, e.Key)
	}
	for _, e := range op.Remove {
		removed = append(removed, e.Key)
	}
	return set, removed
}

func liveKeys(m *crdt.RegisterMap[string, string]) iter.Seq[string] {
	return func(yield func(string) bool) { m.All()(func(k, _ string) bool { return yield(k) }) }
}
