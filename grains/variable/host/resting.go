package host

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// resting is what the table keeps of a variable at rest: see rest.go.
type resting struct {
	summary
	serial int // differs each time that the variable rests
}

func (r resting) encode() []byte {
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(nil, r.hash), uint64(r.serial)<<1|protowire.EncodeBool(r.filled))
}

func decodeResting(b []byte) resting {
	n, _ := binary.Uvarint(b[8:])
	return resting{summary{binary.LittleEndian.Uint64(b), n&1 != 0}, int(n >> 1)}
}

// rests returns what is kept of a variable at rest, zero for any other. The caller holds table.mu.
func (f *family) rests(key string) resting {
	if b, ok := f.resting.get(key); ok {
		return decodeResting(b)
	}
	return resting{}
}

// rest puts a variable on its shelf, or forgets one that was never written. It is false if a write is on its way to the disk.
func (t *table) rest(v *variable, s summary) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !bytes.Equal(v.own, v.joined) || v.unlogged != nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.family(v.id.Kind(), v.lattice)
	v.rests.Store(true)
	f.moves++
	f.stale++
	if s.hash != 0 {
		f.resting.put(v.id.Key(), resting{s, f.moves}.encode())
	}
	f.byKey.Delete(v.id.Key())
	return true
}

// find returns a variable that is in memory, or what is kept of one at rest.
func (t *table) find(id wire.ID) (f *family, v *variable, r resting) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if f = t.kinds[id.Kind()]; f == nil {
		return nil, nil, r
	}
	if v = f.byKey.Get(id.Key()); v == nil {
		r = f.rests(id.Key())
	}
	return f, v, r
}

// look returns a variable for reading, nil if there is none here. What is at rest stays there.
func (t *table) look(id wire.ID) *variable { return t.reach(id, false) }

// reach returns a variable, nil if there is none here. One at rest is read from the store, without the lock.
func (t *table) reach(id wire.ID, rise bool) *variable {
	for {
		f, v, r := t.find(id)
		if r.hash == 0 {
			return v
		}
		if v = t.fetch(id, f.lattice); v == nil {
			return nil
		}
		t.mu.Lock()
		untouched := f.rests(id.Key()) == r // else what was read may be old, or not durable
		if untouched && rise {
			f.resting.drop(id.Key())
			f.moves++
			if t.put(f, v); !r.filled {
				t.emptied.add(v)
			}
		}
		t.mu.Unlock()
		if untouched {
			return v
		}
	}
}

// err says why a variable at rest could not be read, and was taken for absent; nil if that never happened.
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
	_, v, r := t.find(id)
	if v == nil {
		return r.hash
	}
	return v.Hash()
}

// has says whether a variable is here in the state of that hash.
func (t *table) has(id wire.ID, hash uint64) bool { return t.hash(id) == hash }

// ids yields the name of every variable, at rest or not. One that has been at rest may come several times.
func (t *table) ids(yield func(wire.ID) bool) {
	var rest []wire.ID
	var lists [][]*variable // read without the lock, for which writers wait
	t.mu.RLock()
	for kind, f := range t.kinds {
		lists = append(lists, f.sorted, f.fresh)
		f.resting.each("", func(key, _ []byte) bool {
			rest = append(rest, wire.NewID(kind, string(key)))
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
	slices.Values(rest)(yield)
}

// with calls each with the variables of a kind that are at rest, in the order of their keys from one on, until it returns
// false, and returns what awake does, so that no variable is in neither: a few may be in both. What each is given is valid
// during the call, which must not use the table.
func (t *table) with(kind, from string, each func(key []byte, r resting) bool, awake func() []*variable) []*variable {
	moves := func() int {
		t.mu.RLock()
		defer t.mu.RUnlock()
		if f := t.kinds[kind]; f != nil {
			return f.moves
		}
		return 0
	}
	before := moves()
	all := awake()
	t.mu.RLock()
	if f := t.kinds[kind]; f != nil {
		f.resting.each(from, func(key, b []byte) bool { return each(key, decodeResting(b)) })
	}
	t.mu.RUnlock()
	if moves() != before { // what rose in between does not rest again so soon
		all = merged(awake(), all, byKey)
	}
	return all
}

// awake returns those that are not at rest.
func awake(all []*variable) []*variable {
	return slices.Concat(slices.DeleteFunc(slices.Clone(all), func(v *variable) bool { return v.rests.Load() }))
}

// sweep gives back the memory of what was put to rest, once that is a part of the list worth the while.
func (t *table) sweep() {
	t.mu.RLock()
	var all []*family
	for _, f := range t.kinds {
		if f.stale > (len(f.sorted)+len(f.fresh))/8 {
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
	sorted, fresh, stale := f.sorted, f.fresh, f.stale
	mu.RUnlock()
	n := len(fresh)
	sorted, fresh = awake(sorted), awake(fresh)
	mu.Lock()
	defer mu.Unlock()
	f.sorted, f.fresh, f.stale = sorted, append(fresh, f.fresh[n:]...), f.stale-stale
}
