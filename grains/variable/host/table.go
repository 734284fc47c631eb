package host

import (
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/keymap"
	"github.com/martinelli-go/martinelli/cluster/keysort"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The table is the index of this silo's variables. Any goroutine may use it. Its lock guards the index only; each variable
// has its own. Lookups go through a hash map. Listings need the keys in order, but sorting at each insertion would hold up
// writers. So new variables are appended to an unsorted list, and the next listing merges them in, outside of the table's
// lock.

// table holds the variables of this silo by kind and key. Of an unloaded variable it has only a stub: see stubs.go.
type table struct {
	mu    sync.RWMutex
	kinds map[string]*family

	active  idleList                              // all that are in memory
	emptied idleList                              // those that held nothing when they were written last
	written idleList                              // small ones that are decoded since they were written: see packed.go
	fetch   func(wire.ID, wire.Lattice) *variable // reads an unloaded variable from the store
	unread  atomic.Pointer[error]                 // see err
	deleted deletedTags
}

func newTable(fetch func(wire.ID, wire.Lattice) *variable) *table {
	return &table{kinds: map[string]*family{}, active: idleList{bit: 1}, emptied: idleList{bit: 2}, written: idleList{bit: 4}, fetch: fetch}
}

// family is the variables of one kind.
type family struct {
	name     string
	lattice  wire.Lattice
	byKey    keymap.Map[string, *variable]
	stubs    compactMap
	sorted   []*variable // of byKey, by key; replaced, never changed
	unsorted []*variable // those that are not in sorted yet, in no order; only appended to, or replaced

	moves   int        // counts how often variables were unloaded or loaded
	moved   int        // moves when sorted was made
	stale   int        // how many in sorted and unsorted are unloaded, or more
	sorting sync.Mutex // held while sorted is replaced; it comes before table.mu
}

// get returns a variable for use, nil if there is none here. It loads one that is unloaded.
func (t *table) get(id wire.ID) *variable {
	v := t.lookUp(id, true)
	// Mark the variable as used, for all idle lists at once. Those lists choose what is packed or unloaded: see unload.go.
	if v != nil && v.used.Load() != math.MaxUint32 {
		v.used.Store(math.MaxUint32)
	}
	return v
}

// make is get, but makes an empty variable if there is none yet. Once err reports a failure, that variable stays outside the
// table.
func (t *table) make(id wire.ID, l wire.Lattice) *variable {
	for {
		if v := t.get(id); v != nil {
			return v
		}
		if v := newVariable(id, l); t.err() != nil || t.add(v) {
			return v
		}
	}
}

// add adds a variable, unless the table has one of its name. A deleted one stays outside, as if it were unloaded.
func (t *table) add(v *variable) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.deleted.has(v.id) {
		v.unloaded.Store(true)
		return true
	}
	f := t.family(v.id.Kind(), v.lattice)
	if f.byKey.Get(v.id.Key()) != nil || f.stubOf(v.id.Key()).hash != 0 {
		return false
	}
	v.id = wire.NewID(f.name, v.id.Key()) // all of a kind share the memory of its name
	t.put(f, v)
	return true
}

// family returns the variables of a kind. The caller holds mu.
func (t *table) family(kind string, l wire.Lattice) *family {
	if t.kinds[kind] == nil {
		t.kinds[kind] = &family{name: kind, lattice: l}
	}
	return t.kinds[kind]
}

// put puts a variable into memory. The caller holds mu.
func (t *table) put(f *family, v *variable) {
	f.byKey.Put(v)
	f.unsorted = append(f.unsorted, v)
	t.active.add(v)
}

// of returns the variables of a kind that are in memory, sorted by key. The caller must not change the list. The call takes
// constant time, unless variables were added, loaded or unloaded since the last one. Readers and writers do not wait while
// it sorts.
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
	sorted, unsorted, moves, stale := f.sorted, f.unsorted, f.moves, f.stale
	// Variables that are added during the sort come after the first n, and stay unsorted.
	moved, n := f.moved != moves, len(unsorted)
	t.mu.RUnlock()
	if n == 0 && !moved {
		return sorted
	}
	if moved {
		sorted, unsorted = stillLoaded(sorted), stillLoaded(unsorted)
	}
	if len(unsorted) > 0 {
		sorted = merged(sorted, sortedByKey(unsorted), byKey)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if f.sorted, f.unsorted, f.moved = sorted, slices.Clone(f.unsorted[n:]), moves; moved {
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
	if all == nil { // the silo was started again since the first page, or something was unloaded or loaded
		all = t.of(kind)
	}
	at, found := slices.BinarySearchFunc(all, key, func(v *variable, key string) int { return strings.Compare(v.id.Key(), key) })
	if found {
		at++
	}
	return all[at:]
}

// Active returns how many variables of each kind are in memory.
func (h *Host) Active() map[string]int { return h.table.loaded() }

func (t *table) loaded() map[string]int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	counts := map[string]int{}
	for kind, f := range t.kinds {
		if n := f.byKey.Len(); n > 0 {
			counts[kind] = n
		}
	}
	return counts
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
