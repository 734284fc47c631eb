package commit

import "maps"

// table is a map that can be captured cheaply while it continues to change. A capture is a read-only, point-in-time copy. It
// freezes base, and changes go to the map overlay until the last capture is released.
type table[K comparable, V any] struct {
	base    map[K]V
	overlay map[K]change[V] // nil when nothing is captured
	frozen  int             // the number of captures that still read base
	removed int             // the number of removals from base since it was allocated
}

// When keys are frequently added and removed, a Go map uses up to four times the memory that it needs. So base is copied into a
// new map once the number of removals reaches both rebuildAfter and eight times its size. A base with more than maxRebuildSize
// keys is not copied, because that would delay other users of the table.
const (
	rebuildAfter   = 1 << 13
	maxRebuildSize = 1 << 16
)

type change[V any] struct {
	v       V
	deleted bool
}

func newTable[K comparable, V any]() *table[K, V] { return &table[K, V]{base: map[K]V{}} }

func (t *table[K, V]) get(k K) (V, bool) {
	if t.overlay != nil {
		if c, ok := t.overlay[k]; ok {
			return c.v, !c.deleted
		}
	}

	v, ok := t.base[k]
	return v, ok
}

func (t *table[K, V]) put(k K, v V) {
	if t.overlay != nil {
		t.overlay[k] = change[V]{v: v}
		return
	}
	t.base[k] = v
}

func (t *table[K, V]) remove(k K) {
	if t.overlay != nil {
		var zero V
		t.overlay[k] = change[V]{v: zero, deleted: true}
		return
	}

	t.removeBase(k)
}

func (t *table[K, V]) removeBase(k K) {
	delete(t.base, k)
	t.removed++
	if n := len(t.base); t.removed >= max(rebuildAfter, 8*n) && n <= maxRebuildSize {
		base := make(map[K]V, n)
		maps.Copy(base, t.base)
		t.base = base
		t.removed = 0
	}
}

// capture returns a read-only copy of the table's current contents. Its cost is proportional to the changes since the oldest
// unreleased capture, and is zero if there is no such capture.
func (t *table[K, V]) capture() capturedTable[K, V] {
	t.frozen++
	v := capturedTable[K, V]{base: t.base, overlay: maps.Clone(t.overlay)}
	if t.overlay == nil {
		t.overlay = map[K]change[V]{}
	}

	return v
}

// release releases a capture. Releasing the last capture merges the overlay into base.
func (t *table[K, V]) release() {
	t.frozen--
	if t.frozen > 0 {
		return
	}

	for k, c := range t.overlay {
		if c.deleted {
			t.removeBase(k)
		} else {
			t.base[k] = c.v
		}
	}

	t.overlay = nil
}

// capturedTable is a table at one moment. It is safe to read concurrently with changes to the table.
type capturedTable[K comparable, V any] struct {
	base    map[K]V
	overlay map[K]change[V]
}

func (v capturedTable[K, V]) get(k K) (V, bool) {
	return (&table[K, V]{base: v.base, overlay: v.overlay}).get(k)
}

func (v capturedTable[K, V]) all(yield func(K, V) bool) {
	for k, b := range v.base {
		if _, changed := v.overlay[k]; changed {
			continue
		}
		if !yield(k, b) {
			return
		}
	}

	for k, c := range v.overlay {
		if !c.deleted && !yield(k, c.v) {
			return
		}
	}
}
