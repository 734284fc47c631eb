package host

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// stub is the summary that the table keeps of an unloaded variable: its hash, and whether it is empty. That is enough to list the
// variable and to compare it. A stub's hash is never 0. unload.go describes when a variable is unloaded. This file has the
// methods of the table that must also consider stubs.
//
// A family is the table's part for one kind. It has each variable either in byKey or in stubs. Its lists sorted and unsorted are
// used for listings, and may still contain variables that were unloaded, which family.stale counts. family.residencyChanges counts
// every load and unload, so a reader that has released table.mu can detect that one has happened.
type stub struct {
	summary
	serial int // family.residencyChanges at the time of unloading, so it differs each time
}

func (s stub) encode() []byte {
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(nil, s.hash), uint64(s.serial)<<1|protowire.EncodeBool(s.nonEmpty))
}

func decodeStub(b []byte) stub {
	n, _ := binary.Uvarint(b[8:])
	return stub{summary{binary.LittleEndian.Uint64(b), n&1 != 0}, int(n >> 1)}
}

// stubOf returns the stub of an unloaded variable, and zero for any other. The caller holds table.mu.
func (f *family) stubOf(key string) stub {
	if b, ok := f.stubs.get(key); ok {
		return decodeStub(b)
	}
	return stub{}
}

// unload replaces a variable with its stub, or forgets a variable that was never written. It returns false if a write is still on
// its way to the disk.
func (t *table) unload(v *variable, s summary) bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	// The store lacks a queued write, or a delta of the ledger.
	if !bytes.Equal(v.writerState, v.joinedWriterState) || v.unlogged != nil {
		return false
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	f := t.family(v.id.Kind(), v.lattice)
	v.unloaded.Store(true)
	f.residencyChanges++
	f.stale++

	if s.hash != 0 {
		f.stubs.put(v.id.Key(), stub{s, f.residencyChanges}.encode())
	}

	f.byKey.Delete(v.id.Key())
	return true
}

// find returns a variable that is in memory, or the stub of an unloaded one.
func (t *table) find(id wire.ID) (f *family, v *variable, s stub) {
	t.mu.RLock()
	defer t.mu.RUnlock()

	f = t.kinds[id.Kind()]
	if f == nil {
		return nil, nil, s
	}

	v = f.byKey.Get(id.Key())
	if v == nil {
		s = f.stubOf(id.Key())
	}

	return f, v, s
}

// peek returns a variable for reading, or nil if there is none here. An unloaded variable stays unloaded, and the result is a
// temporary copy.
func (t *table) peek(id wire.ID) *variable { return t.lookUp(id, false) }

// lookUp returns a variable, or nil if there is none here. It reads an unloaded variable from the store, without holding the
// lock. If load is set, that variable stays in memory.
func (t *table) lookUp(id wire.ID, load bool) *variable {
	for {
		f, v, s := t.find(id)
		if s.hash == 0 {
			return v
		}

		v = t.fetch(id, f.lattice)
		if v == nil {
			return nil
		}

		t.mu.Lock()
		untouched := f.stubOf(id.Key()) == s // otherwise the state that was read may be outdated, or not durable
		if untouched && load {
			f.stubs.drop(id.Key())
			f.residencyChanges++
			t.put(f, v)

			if !s.nonEmpty {
				t.emptied.add(v)
			}
		}
		t.mu.Unlock()

		if untouched {
			return v
		}
	}
}

// err returns the reason why an unloaded variable could not be read and was treated as absent, or nil if that never happened.
func (t *table) err() error {
	if err := t.readErr.Load(); err != nil {
		return *err
	}
	return nil
}

// noteUnreadable sets the error that err returns. Only the first error is kept.
func (t *table) noteUnreadable(err error) { t.readErr.CompareAndSwap(nil, &err) }

// hash returns the hash of a variable's state, or 0 if there is none here.
func (t *table) hash(id wire.ID) uint64 {
	_, v, s := t.find(id)
	if v == nil {
		return s.hash
	}
	return v.Hash()
}

// hasHash reports whether the local state of a variable has the given hash.
func (t *table) hasHash(id wire.ID, hash uint64) bool { return t.hash(id) == hash }

// ids yields the name of every variable, whether it is in memory or not. A variable that has been unloaded may be yielded several
// times. A variable that was removed is left out, because Host.Purge may have erased its key from the disk.
func (t *table) ids(yield func(wire.ID) bool) {
	var unloaded []wire.ID
	var lists [][]*variable // iterated after releasing the lock, which would delay writers
	t.mu.RLock()
	for kind, f := range t.kinds {
		lists = append(lists, f.sorted, f.unsorted)
		f.stubs.each("", func(key, _ []byte) bool {
			unloaded = append(unloaded, wire.NewID(kind, string(key)))
			return true
		})
	}
	t.mu.RUnlock()

	for _, list := range lists {
		for _, v := range list {
			isRemoved := v.unloaded.Load() && t.deleted.has(v.id)
			if !isRemoved && !yield(v.id) {
				return
			}
		}
	}

	slices.Values(unloaded)(yield)
}

// withStubs lists a kind's variables, both unloaded and in memory. It calls each with the stubs, in the order of their keys,
// beginning at from, until each returns false. It returns the variables in memory, which it gets from loaded. No variable is
// missing from both, but a few may be in both. The arguments of each are valid during the call, which must not use the
// table.
func (t *table) withStubs(kind, from string, each func(key []byte, s stub) bool, loaded func() []*variable) []*variable {
	residencyChanges := func() int {
		t.mu.RLock()
		defer t.mu.RUnlock()

		if f := t.kinds[kind]; f != nil {
			return f.residencyChanges
		}

		return 0
	}

	before := residencyChanges()
	all := loaded()
	t.mu.RLock()
	if f := t.kinds[kind]; f != nil {
		f.stubs.each(from, func(key, b []byte) bool { return each(key, decodeStub(b)) })
	}
	t.mu.RUnlock()

	if residencyChanges() != before { // a variable that was loaded in between cannot be unloaded again this soon
		all = mergeSorted(loaded(), all, byKey)
	}

	return all
}

// stillLoaded returns the variables that are not unloaded.
func stillLoaded(all []*variable) []*variable {
	return slices.Concat(slices.DeleteFunc(slices.Clone(all), func(v *variable) bool { return v.unloaded.Load() }))
}

// sweep drops unloaded variables from the sorted lists, once they are an eighth of a list. That frees their memory.
func (t *table) sweep() {
	t.mu.RLock()
	var all []*family
	for _, f := range t.kinds {
		if f.stale > (len(f.sorted)+len(f.unsorted))/8 {
			all = append(all, f)
		}
	}
	t.mu.RUnlock()

	for _, f := range all {
		f.sweep(&t.mu)
	}
}

func (f *family) sweep(mu *sync.RWMutex) {
	f.sorting.Lock()
	defer f.sorting.Unlock()
	mu.RLock()
	sorted := f.sorted
	unsorted := f.unsorted
	stale := f.stale
	mu.RUnlock()

	n := len(unsorted) // variables that are appended from now on are kept at the end
	sorted = stillLoaded(sorted)
	unsorted = stillLoaded(unsorted)

	mu.Lock()
	defer mu.Unlock()

	f.sorted, f.unsorted, f.stale = sorted, append(unsorted, f.unsorted[n:]...), f.stale-stale
}
