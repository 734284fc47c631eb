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

// The table is the index of this silo's variables. Any goroutine may use it. Its lock guards the index only; each variable has
// its own lock. Lookups go through a hash map. Listings need the keys in order, but sorting at each insertion would delay
// writers. So new variables are appended to an unsorted list, and the next listing merges them in, outside of the table's lock.

// table holds the variables of this silo by kind and key. For a variable that was unloaded from memory, it has only a summary, the
// stub: see table_stubs.go.
type table struct {
	mu    sync.RWMutex
	kinds map[string]*family

	active  idleList                              // all variables in memory
	emptied idleList                              // the variables that were empty after their last write
	written idleList                              // the small variables that have been decoded since they were written: see variable_encoded.go
	fetch   func(wire.ID, wire.Lattice) *variable // reads an unloaded variable from the store
	readErr atomic.Pointer[error]                 // see err
	deleted tombstones
}

func newTable(fetch func(wire.ID, wire.Lattice) *variable) *table {
	return &table{kinds: map[string]*family{}, active: idleList{bit: 1}, emptied: idleList{bit: 2}, written: idleList{bit: 4}, fetch: fetch}
}

// family holds the variables of one kind.
type family struct {
	name     string
	lattice  wire.Lattice
	byKey    keymap.Map[string, *variable]
	stubs    compactMap
	sorted   []*variable // the variables of byKey, sorted by key; replaced, never modified
	unsorted []*variable // the variables that are not in sorted yet; only appended to, or replaced

	residencyChanges       int        // counts how often variables were unloaded or loaded
	residencyChangesAtSort int        // the value of residencyChanges when sorted was built
	stale                  int        // an upper bound on the number of unloaded variables in sorted and unsorted
	sorting                sync.Mutex // held while sorted is replaced; it comes before table.mu
}

// get returns a variable for use, or nil if there is none here. It loads an unloaded variable.
func (t *table) get(id wire.ID) *variable {
	v := t.lookUp(id, true)
	// Mark the variable as used, for all idle lists at once. Those lists choose what is encoded in memory or unloaded: see unload.go.
	if v != nil && v.used.Load() != math.MaxUint32 {
		v.used.Store(math.MaxUint32)
	}

	return v
}

// getOrCreate is like get, but creates an empty variable if there is none yet. Once err reports a failure, the new variable is
// not added to the table.
func (t *table) getOrCreate(id wire.ID, l wire.Lattice) *variable {
	for {
		if v := t.get(id); v != nil {
			return v
		}
		if v := newVariable(id, l); t.err() != nil || t.add(v) {
			return v
		}
	}
}

// add adds a variable, and returns false if the table already has one with that name. A deleted variable is not added, but marked
// as unloaded.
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

	v.id = wire.NewID(f.name, v.id.Key()) // all variables of a kind share one copy of its name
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

// sortedOf returns the variables of a kind that are in memory, sorted by key. The caller must not change the list. The call takes
// constant time, unless variables were added, loaded or unloaded since the last call. Readers and writers do not wait while it
// sorts.
func (t *table) sortedOf(kind string) []*variable {
	t.mu.RLock()
	f := t.kinds[kind]
	t.mu.RUnlock()

	if f == nil {
		return nil
	}

	f.sorting.Lock()
	defer f.sorting.Unlock()
	t.mu.RLock()
	sorted := f.sorted
	unsorted := f.unsorted
	residencyChanges := f.residencyChanges
	stale := f.stale

	// Variables that are added during the sort come after the first n, and stay unsorted.
	moved := f.residencyChangesAtSort != residencyChanges
	n := len(unsorted)
	t.mu.RUnlock()

	if n == 0 && !moved {
		return sorted
	}

	if moved {
		sorted = stillLoaded(sorted)
		unsorted = stillLoaded(unsorted)
	}

	if len(unsorted) > 0 {
		sorted = mergeSorted(sorted, sortedByKey(unsorted), byKey)
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	f.sorted, f.unsorted, f.residencyChangesAtSort = sorted, slices.Clone(f.unsorted[n:]), residencyChanges
	if moved {
		f.stale -= stale
	}

	return sorted
}

// after returns the variables of a kind whose keys are greater than key. Variables that were created since the first page of a
// listing may be missing.
func (t *table) after(kind, key string) []*variable {
	t.mu.RLock()
	var all []*variable
	if f := t.kinds[kind]; f != nil && f.residencyChangesAtSort == f.residencyChanges {
		all = f.sorted
	}
	t.mu.RUnlock()

	if all == nil { // the silo has restarted since the first page, or a variable was unloaded or loaded
		all = t.sortedOf(kind)
	}

	index, found := slices.BinarySearchFunc(all, key, func(v *variable, key string) int { return strings.Compare(v.id.Key(), key) })
	if found {
		index++
	}

	return all[index:]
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

// mergeSorted merges two sorted lists, into a new list if neither is empty. An element that is in both appears once.
func mergeSorted[E any](a, b []E, compare func(a, b E) int) []E {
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
