package host

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// stub is what the table keeps of an unloaded variable: its hash, and whether it holds something. That is enough to list it
// and to compare it. A stub's hash is never 0. unload.go says when a variable is unloaded. This file has the methods of the
// table that have to look at stubs too.
//
// A family, the table's part for one kind, has each variable either in byKey or in stubs. Its lists sorted and unsorted
// serve listings, and may still have variables that were unloaded: stale counts those. moves counts each loading and
// unloading, so a reader that has released table.mu can tell that one has happened.
type stub struct {
	summary
	serial int // differs each time that the variable is unloaded
}

func (s stub) encode() []byte {
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(nil, s.hash), uint64(s.serial)<<1|protowire.EncodeBool(s.filled))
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

// unload replaces a variable by its stub, or forgets one that was never written. It is false if a write is on its way to the
// disk.
func (t *table) unload(v *variable, s summary) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	// The store lacks a queued write, or a delta of the ledger.
	if !bytes.Equal(v.own, v.joined) || v.unlogged != nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.family(v.id.Kind(), v.lattice)
	v.unloaded.Store(true)
	f.moves++
	f.stale++
	if s.hash != 0 {
		f.stubs.put(v.id.Key(), stub{s, f.moves}.encode())
	}
	f.byKey.Delete(v.id.Key())
	return true
}

// find returns a variable that is in memory, or the stub of an unloaded one.
func (t *table) find(id wire.ID) (f *family, v *variable, s stub) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if f = t.kinds[id.Kind()]; f == nil {
		return nil, nil, s
	}
	if v = f.byKey.Get(id.Key()); v == nil {
		s = f.stubOf(id.Key())
	}
	return f, v, s
}

// peek returns a variable for reading, nil if there is none here. An unloaded one stays unloaded: the result is a copy.
func (t *table) peek(id wire.ID) *variable { return t.lookUp(id, false) }

// lookUp returns a variable, nil if there is none here. It reads an unloaded one from the store, without the lock. With load,
// that one stays in memory.
func (t *table) lookUp(id wire.ID, load bool) *variable {
	for {
		f, v, s := t.find(id)
		if s.hash == 0 {
			return v
		}
		if v = t.fetch(id, f.lattice); v == nil {
			return nil
		}
		t.mu.Lock()
		untouched := f.stubOf(id.Key()) == s // else what was read may be old, or not durable
		if untouched && load {
			f.stubs.drop(id.Key())
			f.moves++
			if t.put(f, v); !s.filled {
				t.emptied.add(v)
			}
		}
		t.mu.Unlock()
		if untouched {
			return v
		}
	}
}

// err says why an unloaded variable could not be read, and was taken for absent; nil if that never happened.
func (t *table) err() error {
	if err := t.unread.Load(); err != nil {
		return *err
	}
	return nil
}

// noteUnreadable sets what err returns. The first reason counts.
func (t *table) noteUnreadable(err error) { t.unread.CompareAndSwap(nil, &err) }

// hash returns the hash of a variable's state, 0 if there is none here.
func (t *table) hash(id wire.ID) uint64 {
	_, v, s := t.find(id)
	if v == nil {
		return s.hash
	}
	return v.Hash()
}

// has says whether a variable is here in the state of that hash.
func (t *table) has(id wire.ID, hash uint64) bool { return t.hash(id) == hash }

// ids yields the name of every variable, in memory or not. One that has been unloaded may come several times.
func (t *table) ids(yield func(wire.ID) bool) {
	var unloaded []wire.ID
	var lists [][]*variable // read without the lock, for which writers wait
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
			if !yield(v.id) {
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
	moves := func() int {
		t.mu.RLock()
		defer t.mu.RUnlock()
		if f := t.kinds[kind]; f != nil {
			return f.moves
		}
		return 0
	}
	before := moves()
	all := loaded()
	t.mu.RLock()
	if f := t.kinds[kind]; f != nil {
		f.stubs.each(from, func(key, b []byte) bool { return each(key, decodeStub(b)) })
	}
	t.mu.RUnlock()
	if moves() != before { // a variable that was loaded in between is not unloaded again so soon
		all = merged(loaded(), all, byKey)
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
	sorted, unsorted, stale := f.sorted, f.unsorted, f.stale
	mu.RUnlock()
	n := len(unsorted) // variables that are appended from now on are kept at the end
	sorted, unsorted = stillLoaded(sorted), stillLoaded(unsorted)
	mu.Lock()
	defer mu.Unlock()
	f.sorted, f.unsorted, f.stale = sorted, append(unsorted, f.unsorted[n:]...), f.stale-stale
}
