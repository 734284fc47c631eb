package variable

import (
	"context"
	"iter"
	"reflect"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// These are the Watch methods of the handles, except for texts and lists. Each supplies a step function to the loop in
// watch.go. The step joins a delta into the watcher's copy of the state, and returns what to yield and whether a reader
// would notice a change.

// Change is a change of a set, or of the entries of a map. The first Change of a watch lists all elements as Added.
type Change[E any] struct{ Added, Removed []E }

func hasChanges[E any](c Change[E]) bool { return len(c.Added)+len(c.Removed) > 0 }

// appendTo returns a function that appends to a slice.
func appendTo[E any](dest *[]E) func(E) { return func(e E) { *dest = append(*dest, e) } }

// diffSets returns the change from one whole set to another. Both arguments list all their elements as Added. It reuses their
// memory.
func diffSets(earlier, current Change[encoding]) Change[encoding] {
	removed := make(map[encoding]bool, len(earlier.Added))
	for _, e := range earlier.Added {
		removed[e] = true
	}

	added := slices.DeleteFunc(current.Added, func(e encoding) bool {
		inBoth := removed[e]
		delete(removed, e)
		return inBoth
	})

	return Change[encoding]{added, slices.DeleteFunc(earlier.Added, func(e encoding) bool { return !removed[e] })}
}

// decodeChanges turns a watch of encodings into a watch of elements.
//
//go:noinline
func decodeChanges[E any](codec wire.Codec[E], all iter.Seq2[Change[encoding], error]) iter.Seq2[Change[E], error] {
	return func(yield func(Change[E], error) bool) {
		all(func(c Change[encoding], err error) bool {
			return yield(Change[E]{decodeAll(codec, c.Added), decodeAll(codec, c.Removed)}, err)
		})
	}
}

// failedWatch returns a watch that yields only err.
//
//go:noinline
func failedWatch[V any](err error) iter.Seq2[V, error] {
	return func(yield func(V, error) bool) {
		var zero V
		yield(zero, err)
	}
}

func watchSet[E any](ctx context.Context, h base, name string, cursor *Cursor) iter.Seq2[Change[E], error] {
	l, elem, err := implOf[setImpl, wire.Codec[E]](h, name)
	if err != nil {
		return failedWatch[Change[E]](err)
	}
	return decodeChanges(elem, l.watch(ctx, h, cursor))
}

// valueStep returns the step function of a watch that yields getValue(state) after each delta that changes the state.
func valueStep[L crdt.Lattice[L], V any](getValue func(L) V) func(state, delta L) (V, bool) {
	return func(state, delta L) (V, bool) {
		changed := !state.Join(delta).IsEmpty()
		return getValue(state), changed
	}
}

func identity[L any](l L) L { return l }

// Watch yields the state after each change; see [Cursor]. The caller must not modify the state, nor keep it beyond the next
// iteration.
//
//go:noinline
func (h *Handle[L]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[L, error] {
	d, err := draftImplOf(h.base, reflect.TypeOf((*L)(nil)).Elem())
	if err != nil {
		return failedWatch[L](err)
	}

	return func(yield func(L, error) bool) {
		d.watch(ctx, h.base, cursor)(func(state any, err error) bool {
			typed, _ := state.(L) // nil if err is set
			return yield(typed, err)
		})
	}
}

// Watch yields the map after each change; see [Cursor]. The caller must not modify the map, nor keep it beyond the next
// iteration.
func (h *ORMapHandle[K, S]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[*crdt.ORMap[K, S], error] {
	return watch(ctx, h.base, cursor, valueStep(identity[*crdt.ORMap[K, S]]))
}

// Watch yields the value after each change; see [Cursor].
func (h *CounterHandle) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[int64, error] {
	return watch(ctx, h.base, cursor, valueStep((*crdt.Counter).Value))
}

// Watch yields the value after each change; see [Cursor].
func (h *GCounterHandle) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[uint64, error] {
	return watch(ctx, h.base, cursor, valueStep((*crdt.GCounter).Value))
}

// Watch yields the count whenever it changes; see [Cursor].
func (h *BoundedCounterHandle) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[uint64, error] {
	return watch(ctx, h.base, cursor, func(c, delta *crdt.BoundedCounter) (uint64, bool) {
		before := c.Value()
		c.Join(delta)
		return c.Value(), c.Value() != before
	})
}

// Watch yields whether the flag is on, after each write; see [Cursor].
func (h *EWFlagHandle) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[bool, error] {
	return watch(ctx, h.base, cursor, valueStep((*crdt.EWFlag).On))
}

// Watch yields whether the flag is on, after each write; see [Cursor].
func (h *DWFlagHandle) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[bool, error] {
	return watch(ctx, h.base, cursor, valueStep((*crdt.DWFlag).On))
}

// Watch yields the value after each write that wins; see [Cursor]. The first value is the zero V if nothing was written.
func (h *RegisterHandle[V]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[V, error] {
	l, value, err := h.open()
	if err != nil {
		return failedWatch[V](err)
	}

	return func(yield func(V, error) bool) {
		l.watch(ctx, h.base, cursor)(func(o optional, err error) bool { return yield(decodeOptional(value, o), err) })
	}
}

// Watch yields the values after each write; see [Cursor].
func (h *MVRegisterHandle[V]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[[]V, error] {
	return watch(ctx, h.base, cursor, valueStep((*crdt.MVRegister[V]).Values))
}

// Watch yields the elements that enter and leave the set; see [Cursor].
func (s *SetHandle[E]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[Change[E], error] {
	return watchSet[E](ctx, s.base, "Set", cursor)
}

// Watch yields the elements that enter and leave the set; see [Cursor].
func (h *RWSetHandle[E]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[Change[E], error] {
	return watchSet[E](ctx, h.base, "RWSet", cursor)
}

// Watch yields the elements that enter the set; see [Cursor].
func (h *GSetHandle[E]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[Change[E], error] {
	l, err := latticeOf[*draftLattice[*crdt.GSet[E]]](h.base)
	if err != nil {
		return failedWatch[Change[E]](err)
	}

	elem, ok := l.arguments.(wire.Codec[E])
	if !ok {
		return failedWatch[Change[E]](&typeMismatchError{h.id, "a grow-only set", "variable.Of"})
	}

	return decodeChanges(elem, watch(ctx, h.base, cursor, func(set, delta *crdt.GSet[E]) (c Change[encoding], _ bool) {
		set.JoinTrace(delta, func(e E) { c.Added = append(c.Added, encode(elem, e)) })
		return c, hasChanges(c)
	}))
}

// Watch yields the entries that enter and leave the map; see [Cursor]. A key that is set again is in both lists: apply
// Removed first.
func (h *MapHandle[K, V]) Watch(ctx context.Context, cursor *Cursor) iter.Seq2[Change[flow.Entry[K, V]], error] {
	l, codec, err := implOf[mapImpl, entryCodec[K, V]](h.base, mapType)
	if err != nil {
		return failedWatch[Change[flow.Entry[K, V]]](err)
	}
	return decodeChanges(flow.EntryCodec(codec.key, codec.value), l.watch(ctx, h.base, cursor))
}
