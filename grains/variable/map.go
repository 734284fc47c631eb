package variable

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// MapHandle is a handle on a map of last-writer-wins registers. Concurrent writes are resolved for each key
// separately, and with [MergeFields] for each field.
type MapHandle[K comparable, V any] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[flow.Entry[K, V]]
	base
}

// Map declares a map of last-writer-wins registers. As a source of graphs it is the collection of its entries.
func Map[K comparable, V any](name string, options ...Option) Var[*MapHandle[K, V]] {
	return newVar(name, options, func(p Place, id wire.ID) *MapHandle[K, V] { return &MapHandle[K, V]{base: newBase(p, id)} })
}

// MapKind returns the kind of a map, for generated code.
func MapKind[K comparable, V any](v Var[*MapHandle[K, V]], key wire.Codec[K], value wire.Codec[V]) wire.Kind {
	value = valueCodec(value)
	return sourceKind(v, flow.EntryCodec(key, rowCodec(value)), newMap(entryCodec[K, V]{key, value}, elementTypeOf(key), elementTypeOf(value)))
}

// MapKindBy returns the kind of a family of maps, for generated code.
func MapKindBy[F, K comparable, V any](f Family[F, *MapHandle[K, V]], key wire.Codec[K], value wire.Codec[V]) wire.Kind {
	value = valueCodec(value)
	return sourceKindBy(f, flow.EntryCodec(key, rowCodec(value)), newMap(entryCodec[K, V]{key, value}, elementTypeOf(key), elementTypeOf(value)))
}

// MergingMapKind returns the kind of a map with [MergeFields], for generated code. fields has the names of V's fields by their numbers.
func MergingMapKind[K comparable, V any](v Var[*MapHandle[K, V]], key wire.Codec[K], value wire.Codec[V], fields map[uint32]string) wire.Kind {
	value = valueCodec(value)
	return sourceKind(v, flow.EntryCodec(key, value), newMergingMap(entryCodec[K, V]{key, value}, elementTypeOf(key), elementTypeOf(value), fields))
}

// MergingMapKindBy returns the kind of a family of maps with [MergeFields], for generated code.
func MergingMapKindBy[F, K comparable, V any](f Family[F, *MapHandle[K, V]], key wire.Codec[K], value wire.Codec[V], fields map[uint32]string) wire.Kind {
	value = valueCodec(value)
	return sourceKindBy(f, flow.EntryCodec(key, value), newMergingMap(entryCodec[K, V]{key, value}, elementTypeOf(key), elementTypeOf(value), fields))
}

// entryCodec encodes keys and values of a map.
type entryCodec[K, V any] struct {
	key   wire.Codec[K]
	value wire.Codec[V]
}

// encodedEntry is an entry of a map that holds encodings.
type encodedEntry = flow.Entry[encoding, encoding]

// mapWrite sets or removes one key. timestamp is 0, or the negated timestamp of a write by dataflow.Move: see chooseTimestamp.
type mapWrite struct {
	key, value encoding
	isRemoval  bool
	timestamp  int64
}

// mapImpl is the non-generic implementation of a Map: see encoding.go.
type mapImpl interface {
	collectionImpl
	write(ctx context.Context, h base, all ...mapWrite) error
	get(ctx context.Context, h base, key encoding) (optional, error)
	all(ctx context.Context, h base) ([]encodedEntry, error)
	// describeWrite implements [Entries].
	describeWrite(ctx context.Context, request *wire.Asked) (set []encodedEntry, removed []encoding, err error)

	// The remaining methods are for maps with MergeFields: see map_update.go.
	record(ctx context.Context, h base, key encoding, wanted selection) (readRecord, error)
	patch(ctx context.Context, h base, key, value encoding, names []string) error
	update(ctx context.Context, h base, r readRecord, changed encoding) error
	// describeUpdates implements [Patches].
	describeUpdates(request *wire.Asked) ([]encodedPatch, error)
}

// mapType is the name of a Map's CRDT, for implOf. The handle's methods call implOf themselves, because a helper method
// would be compiled again for each type of map.
const mapType = "RegisterMap"

// Set writes v under k. With [MergeFields] it creates a new record (a struct whose fields merge separately), to which updates of
// the key's previous record do not apply.
func (h *MapHandle[K, V]) Set(ctx context.Context, k K, v V) error {
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	if err != nil {
		return err
	}
	return l.write(ctx, h.base, mapWrite{key: encode(codec.key, k), value: encode(codec.value, v)})
}

// Update reads the record of k, calls change once with a copy, and writes the fields that then differ. It requires
// [MergeFields], and returns [ErrNoRecord] if k has no value. If nothing differs, it writes nothing.
//
// Outside a transaction, the copy comes from the nearest replica, which may lag. If that copy already has a field's new value,
// the field is not written, and an earlier write that the copy lacks wins. Use [MapHandle.Patch] for values that do not depend
// on the old ones.
//
// In a transaction, the copy includes every commit from before that transaction began. This takes one request to the ledger's
// leader per transaction, and one more for each call to another silo that updates. It does not conflict with concurrent
// transactions, so the copy may lack their writes. The changed fields go to the record that the key has at the commit.
//
// Concurrent updates of different fields are all kept, and for one field the later timestamp wins. A slice, a map or a nested
// struct is one field. The update has no effect if another Set or a Remove wins over the record that it has read, whichever
// clock is later.
//
// The read and the write are atomic only under txn.Validate. Otherwise two increments of a field may count as one. On a device,
// an edge.Refusal shows the record as the device has it, with the refused fields, and its method Redo writes those fields to that
// record.
//
// Fields of the record that only another build has are kept. But a nested struct is written whole, so changing it drops its
// unknown fields, unless it embeds grains.Unknown.
//
// Update works offline, among friends (devices of other users that share the variable), in transactions and between regions.
// Reads, watches, views and queries see whole records.
//
// The silos accept or refuse a device's Set and its later updates separately, unless the device makes them in one group. If
// they refuse only the Set, the accepted updates have no record to apply to. Redo of the refused Set then restores the record
// with those updates.
//
// Separate updates can add up to a record that is larger than MaxMessage, the limit on the size of a message. Such a record
// cannot be sent to a node that has no copy of the map. So clients, and silos that are not replicas, cannot call Get or Update
// for it. Replicas and devices still can. Patch and updates by HTTP work everywhere, and can shorten the record.
func (h *MapHandle[K, V]) Update(ctx context.Context, k K, change func(v *V)) error {
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	if err != nil {
		return err
	}

	r, err := l.record(ctx, h.base, encode(codec.key, k), selection{})
	if err != nil {
		return err
	}

	v := decode(codec.value, r.value)
	change(&v)
	return l.update(ctx, h.base, r, encode(codec.value, v))
}

// Remove removes the keys and their values. If a key is set concurrently, the later timestamp wins.
func (h *MapHandle[K, V]) Remove(ctx context.Context, k ...K) error {
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	if err != nil {
		return err
	}

	all := make([]mapWrite, len(k))
	for i, k := range k {
		all[i] = mapWrite{key: encode(codec.key, k), isRemoval: true}
	}

	return l.write(ctx, h.base, all...)
}

// Get returns the value of k. held is false if there is none.
func (h *MapHandle[K, V]) Get(ctx context.Context, k K) (v V, held bool, err error) {
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	if err != nil {
		return v, false, err
	}

	found, err := l.get(ctx, h.base, encode(codec.key, k))
	return decodeOptional(codec.value, found), found.present, err
}

// All returns a copy of the entries, as they are now, in an order that is the same for equal maps.
func (h *MapHandle[K, V]) All(ctx context.Context) (iter.Seq2[K, V], error) {
	var all []encodedEntry
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	if err == nil {
		all, err = l.all(ctx, h.base)
	}

	return func(yield func(K, V) bool) {
		for _, e := range all {
			if !yield(decode(codec.key, e.Key), decode(codec.value, e.Value)) {
				return
			}
		}
	}, err
}
