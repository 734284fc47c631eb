package host

import (
	"slices"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/keymap"
	"github.com/martinelli-go/martinelli/cluster/keysort"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// table holds the variables by kind and key. Those that hold nothing may be at rest: see rest.go.
type table struct {
	mu    sync.RWMutex
	kinds map[string]*family
	tired tired
}

// family is the variables of one kind.
type family struct {
	lattice wire.Lattice
	byKey   keymap.Map[string, *variable]
	resting shelf
	sorted  []*variable // of byKey, by key; replaced, never changed
	fresh   []*variable // those that are not in sorted yet, in no order; only appended to, or replaced

	moves   int        // how many went to rest or rose, ever,
	moved   int        // and when sorted was made
	stale   int        // how many in sorted and fresh are at rest, or more
	sorting sync.Mutex // of who changes sorted; it comes before table.mu
}

// get returns the variable, nil if there is none here. One that is at rest rises.
func (t *table) get(id wire.ID) *variable {
	t.mu.RLock()
	f := t.kinds[id.Kind()]
	if f == nil {
		t.mu.RUnlock()
		return nil
	}
	v, rests := f.byKey.Get(id.Key()), false
	if v == nil {
		_, rests = f.resting.get(id.Key())
	}
	t.mu.RUnlock()
	if !rests {
		return v
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rise(f, id)
}

// make returns the variable, an empty new one if there is none yet.
func (t *table) make(id wire.ID, l wire.Lattice) *variable {
	if v := t.get(id); v != nil {
		return v
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.kinds[id.Kind()]
	if f == nil {
		if t.kinds == nil {
			t.kinds = map[string]*family{}
		}
		f = &family{lattice: l}
		t.kinds[id.Kind()] = f
	}
	if v := t.rise(f, id); v != nil {
		return v
	}
	v := newVariable(id, l)
	f.byKey.Put(v)
	f.fresh = append(f.fresh, v)
	return v
}

// of returns the variables of a kind, sorted by key. It must not be changed. It costs nothing for each variable, unless
// some were made since; nobody else waits while they are sorted.
func (t *table) of(kind string) []*variable {
	t.mu.RLock()
	f := t.kinds[kind]
	t.mu.RUnlock()
	if f == nil {
		return nil
	}
	f.sorting.Lock()
	defer f.sorting.Unlock()
	t.mu.RLock()
	sorted, fresh, moves, stale := f.sorted, f.fresh, f.moves, f.stale
	moved, n := f.moved != moves, len(fresh)
	t.mu.RUnlock()
	if n == 0 && !moved {
		return sorted
	}
	if moved {
		sorted, fresh = awake(sorted), awake(fresh)
	}
	if len(fresh) > 0 {
		sorted = merged(sorted, sortedByKey(fresh), byKey)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if f.sorted, f.fresh, f.moved = sorted, slices.Clone(f.fresh[n:]), moves; moved {
		f.stale -= stale
	}
	return sorted
}

// after returns those of the variables of a kind whose keys come after one. What was made since the first page of a list
// may be missing.
func (t *table) after(kind, key string) []*variable {
	t.mu.RLock()
	var all []*variable
	if f := t.kinds[kind]; f != nil && f.moved == f.moves {
		all = f.sorted
	}
	t.mu.RUnlock()
	if all == nil { // the silo was started again since the first page, or something went to rest or rose
		all = t.of(kind)
	}
	at, found := slices.BinarySearchFunc(all, key, func(v *variable, key string) int { return strings.Compare(v.id.Key(), key) })
	if found {
		at++
	}
	return all[at:]
}

// all returns every variable that is not at rest.
func (t *table) all() (all []*variable) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, f := range t.kinds {
		all = slices.AppendSeq(all, f.byKey.Values())
	}
	return all
}

func byKey(a, b *variable) int { return strings.Compare(a.id.Key(), b.id.Key()) }

// sortedByKey returns a sorted copy.
func sortedByKey(all []*variable) []*variable {
	sorted := make([]*variable, 0, len(all))
	key := func(i int) string { return all[i].id.Key() }
	for i := range keysort.Order(len(all), key, func(i, j int) int { return byKey(all[i], all[j]) }) {
		sorted = append(sorted, all[i])
	}
	return sorted
}

// merged merges two sorted lists, into a new one if neither is empty. What is equal comes once.
func merged[E any](a, b []E, compare func(a, b E) int) []E {
	switch {
	case len(a) == 0:
		return b
	case len(b) == 0:
		return a
	}
	all := make([]E, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		c := compare(a[0], b[0])
		if c <= 0 {
			all = append(all, a[0])
			a = a[1:]
		} else {
			all = append(all, b[0])
		}
		if c >= 0 {
			b = b[1:]
		}
	}
	return append(append(all, a...), b...)
}
