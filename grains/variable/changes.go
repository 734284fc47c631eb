package variable

import (
	"context"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
)

// Change is a change of a set, or of the entries of a map. The first of a watch has all elements as Added.
type Change[E any] struct{ Added, Removed []E }

func (c *Change[E]) add(e E)    { c.Added = append(c.Added, e) }
func (c *Change[E]) remove(e E) { c.Removed = append(c.Removed, e) }

func (c *Change[E]) any() (Change[E], bool) { return *c, len(c.Added)+len(c.Removed) > 0 }

// since turns the first change of a watch into the difference to the first change of an earlier one.
func (c *Change[E]) since(earlier Change[E]) (changed bool) {
	gone := make(map[any]bool, len(earlier.Added))
	for _, e := range earlier.Added {
		gone[e] = true
	}
	c.Added = slices.DeleteFunc(c.Added, func(e E) bool {
		stays := gone[e]
		delete(gone, e)
		return stays
	})
	c.Removed = slices.DeleteFunc(earlier.Added, func(e E) bool { return !gone[e] })
	_, changed = c.any()
	return changed
}

// values is the step of a watch that yields something of the state after each novelty.
func values[L crdt.Lattice[L], V any](of func(L) V) func(state, delta L) (V, bool) {
	return func(state, delta L) (V, bool) {
		changed := !state.Join(delta).IsEmpty()
		return of(state), changed
	}
}

func itself[L any](l L) L { return l }

// Watch yields the state after each change; see [Cursor]. The reader must not change it, nor keep it beyond the next one.
func (h *Handle[L]) Watch(ctx context.Context, at *Cursor) iter.Seq2[L, error] {
	return watch(ctx, h.base, at, values(itself[L]))
}

// Watch yields the map after each change; see [Cursor]. The reader must not change it, nor keep it beyond the next one.
func (h *ORMapHandle[K, S]) Watch(ctx context.Context, at *Cursor) iter.Seq2[*crdt.ORMap[K, S], error] {
	return watch(ctx, h.base, at, values(itself[*crdt.ORMap[K, S]]))
}

// Watch yields the value after each change; see [Cursor].
func (h *CounterHandle) Watch(ctx context.Context, at *Cursor) iter.Seq2[int64, error] {
	return watch(ctx, h.base, at, values((*crdt.Counter).Value))
}

// Watch yields the value after each change; see [Cursor].
func (h *GCounterHandle) Watch(ctx context.Context, at *Cursor) iter.Seq2[uint64, error] {
	return watch(ctx, h.base, at, values((*crdt.GCounter).Value))
}

// Watch yields the count after each change of it; see [Cursor].
func (h *BoundedCounterHandle) Watch(ctx context.Context, at *Cursor) iter.Seq2[uint64, error] {
	return watch(ctx, h.base, at, func(c, delta *crdt.BoundedCounter) (uint64, bool) {
		before := c.Value()
		c.Join(delta)
		return c.Value(), c.Value() != before
	})
}

// Watch yields whether the flag is on, after each write; see [Cursor].
func (h *EWFlagHandle) Watch(ctx context.Context, at *Cursor) iter.Seq2[bool, error] {
	return watch(ctx, h.base, at, values((*crdt.EWFlag).On))
}

// Watch yields whether the flag is on, after each write; see [Cursor].
func (h *DWFlagHandle) Watch(ctx context.Context, at *Cursor) iter.Seq2[bool, error] {
	return watch(ctx, h.base, at, values((*crdt.DWFlag).On))
}

// Watch yields the value after each write that wins; see [Cursor]. The first is the zero V if nothing was written.
func (h *RegisterHandle[V]) Watch(ctx context.Context, at *Cursor) iter.Seq2[V, error] {
	return watch(ctx, h.base, at, values(func(r *crdt.Register[V]) V { v, _ := r.Get(); return v }))
}

// Watch yields the values after each write; see [Cursor].
func (h *MVRegisterHandle[V]) Watch(ctx context.Context, at *Cursor) iter.Seq2[[]V, error] {
	return watch(ctx, h.base, at, values((*crdt.MVRegister[V]).Values))
}

// Watch yields the elements that enter and leave the set; see [Cursor].
func (s *SetHandle[E]) Watch(ctx context.Context, at *Cursor) iter.Seq2[Change[E], error] {
	return watch(ctx, s.base, at, func(set, delta *crdt.Set[E]) (c Change[E], _ bool) {
		var touched []E
		gained := map[E]int{} // dots
		count := func(n int) func(E, crdt.Dot) {
			return func(e E, _ crdt.Dot) {
				if !has(gained, e) {
					touched = append(touched, e)
				}
				gained[e] += n
			}
		}
		set.JoinTrace(delta, count(+1), count(-1))
		for _, e := range touched {
			switch dots := len(set.Dots(e)); {
			case dots == 0:
				c.remove(e)
			case dots == gained[e]:
				c.add(e)
			}
		}
		return c.any()
	})
}

// Watch yields the elements that enter and leave the set; see [Cursor].
func (h *RWSetHandle[E]) Watch(ctx context.Context, at *Cursor) iter.Seq2[Change[E], error] {
	return watch(ctx, h.base, at, func(set, delta *crdt.RWSet[E]) (c Change[E], _ bool) {
		set.JoinTrace(delta, c.add, c.remove)
		return c.any()
	})
}

// Watch yields the elements that enter the set; see [Cursor].
func (h *GSetHandle[E]) Watch(ctx context.Context, at *Cursor) iter.Seq2[Change[E], error] {
	return watch(ctx, h.base, at, func(set, delta *crdt.GSet[E]) (c Change[E], _ bool) {
		set.JoinTrace(delta, c.add)
		return c.any()
	})
}

// Watch yields the entries that enter and leave the map; see [Cursor]. A key that is set again is in both lists: apply
// Removed first.
func (h *MapHandle[K, V]) Watch(ctx context.Context, at *Cursor) iter.Seq2[Change[flow.Entry[K, V]], error] {
	return watch(ctx, h.base, at, func(m, delta *crdt.RegisterMap[K, V]) (c Change[flow.Entry[K, V]], _ bool) {
		m.JoinTrace(delta,
			func(k K, v V) { c.add(flow.Entry[K, V]{Key: k, Value: v}) },
			func(k K, v V) { c.remove(flow.Entry[K, V]{Key: k, Value: v}) })
		return c.any()
	})
}
