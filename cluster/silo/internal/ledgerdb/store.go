package ledgerdb

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/RaduBerinde/btreemap"
	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// store is the database of one ledger, and implements commit.Store. Its cache consists of a few maps, called generations, and
// everything that is read or written goes into the newest. When the newest is full, it is sealed (made immutable), a goroutine
// writes its changes to pebble, and the oldest is dropped. A store that never fills a generation creates no file.
type store struct {
	stores      *Stores
	fs          disk.FS
	dir         string
	scratch     bool        // see Stores.Scratch
	hasFiles    atomic.Bool // a generation was sealed, or the store began with a checkpoint
	failure     atomic.Pointer[error]
	flushed     atomic.Bool // pebble has created an sstable since write last counted them
	broken      atomic.Bool // pebble may never release its locks
	destroyOnce sync.Once
	closeOnce   sync.Once

	files *pebblefs.FS              // set before db
	db    atomic.Pointer[pebble.DB] // nil until the first generation is written

	mu        sync.Mutex
	changed   sync.Cond     // signals changes of unwritten, activeOps and failure
	cache     []*generation // the newest first
	unwritten int           // how many generations after the newest may be missing from pebble
	activeOps int           // the number of goroutines that are using pebble
	refs      int           // the reference count: the ledger, its store snapshots and its checkpoints
	snapshots map[*pebble.Snapshot]struct{}
}

// generations is how many generations a store keeps: one that is filling, one that may be unwritten, and one only for reads.
const generations = 3

// generation is one map of the cache. It never changes once it is sealed, except that it releases its rows when pebble has them.
type generation struct {
	entries    map[commit.StateKey]entry
	dirty      *keyTree // the keys of the dirty entries
	rows       *rowTree // the changed rows: sorted key-value pairs that the ledger keeps next to its states
	bytes      int64
	checkpoint *checkpoint // taken after this generation is written, and before any later one; may be nil

	rowBytes, logBytes int64 // the parts of bytes that all rows use, and that the log of writes for other regions uses
	onlyRows           bool  // it was split off the newest, and leaves the cache when it is written

	storeSnapshots []*storeSnapshot // those taken while this generation was the newest; the list can shrink even after sealing
}

// entry is a state in the cache, or a record that the state does not exist.
type entry struct {
	commit.Value
	absent bool
	dirty  bool // it was changed in this generation
}

type keyTree = btreemap.BTreeMap[commit.StateKey, struct{}]

// entryCost estimates an entry's overhead in bytes, beyond its key and value, in a map that has just grown and in the key tree.
const entryCost = 250

func (g *generation) put(k commit.StateKey, e entry) {
	old, exists := g.entries[k]
	if old.dirty {
		for _, c := range g.storeSnapshots {
			c.preserve(k, old)
		}
	} else if e.dirty {
		g.dirty.ReplaceOrInsert(k, struct{}{})
	}

	g.bytes += int64(len(e.Bytes) - len(old.Bytes))
	if !exists {
		g.bytes += int64(entryCost + len(k.Grain.Key()))
	}

	g.entries[k] = e
}

func newKeyTree() *keyTree {
	return btreemap.New[commit.StateKey, struct{}](16, commit.StateKey.Compare)
}

func newGeneration() *generation {
	return &generation{entries: map[commit.StateKey]entry{}, dirty: newKeyTree(), rows: newRowTree()}
}

func newStore(stores *Stores, fs disk.FS) *store {
	s := &store{stores: stores, fs: fs, dir: stores.newDir(fs), cache: []*generation{newGeneration()}, refs: 1, snapshots: map[*pebble.Snapshot]struct{}{}}
	s.changed.L = &s.mu
	return s
}

// Get implements commit.Store.
func (s *store) Get(k commit.StateKey) (commit.Value, bool, error) {
	if e, known := s.cached(k); known {
		return e.Value, !e.absent, s.Err()
	}
	if !s.beginUse() {
		return commit.Value{}, false, s.Err()
	}
	defer s.endUse()

	e, err := read(s.db.Load(), k)
	if err != nil {
		s.fail(err)
		return commit.Value{}, false, s.Err()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.cacheRead(k, e) // it is still current, because no Put runs concurrently with a Get
	return e.Value, !e.absent, s.Err()
}

// cached looks a state up in the generations, and copies an old hit into the newest. known is false if pebble has to be
// asked.
func (s *store) cached(k commit.StateKey) (_ entry, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for age, g := range s.cache {
		if e, ok := g.entries[k]; ok {
			if age > 0 {
				s.cacheRead(k, e)
			}
			return e, true
		}
	}

	return entry{absent: true}, s.db.Load() == nil
}

// cacheRead caches an entry that was read, unless it would have to wait for capacity. s.mu is held.
func (s *store) cacheRead(k commit.StateKey, e entry) {
	if s.isFull() && s.unwritten == 0 {
		s.seal()
	}

	if !s.isFull() {
		k.Grain = wire.NewID(strings.Clone(k.Grain.Kind()), strings.Clone(k.Grain.Key()))
		e.dirty = false
		s.cache[0].put(k, e)
	}
}

// isFull reports whether the newest generation has used its share of the cache. s.mu is held.
func (s *store) isFull() bool { return s.cache[0].bytes > s.stores.generationBytes.Load() }

// Put implements commit.Store.
func (s *store) Put(k commit.StateKey, v commit.Value) { s.change(k, entry{Value: v, dirty: true}) }

// Remove implements commit.Store.
func (s *store) Remove(k commit.StateKey) { s.change(k, entry{absent: true, dirty: true}) }

// awaitCapacity waits until the newest generation can accept a change. It returns false after a failure. s.mu is held.
func (s *store) awaitCapacity() bool {
	for s.isFull() && s.Err() == nil {
		if s.unwritten == 0 {
			s.seal()
		} else {
			s.changed.Wait()
		}
	}

	return s.Err() == nil
}

func (s *store) change(k commit.StateKey, e entry) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.awaitCapacity() {
		return
	}

	newest := s.cache[0]
	newest.put(k, e)
	if e.absent && !s.HasFiles() { // there is nothing older to hide
		newest.bytes -= int64(entryCost + len(k.Grain.Key()))
		delete(newest.entries, k)
		newest.dirty.Delete(k)
	}
}

// seal begins a new generation, and schedules the previous one to be written. It drops the oldest generation, but never an
// unwritten one. s.mu is held.
func (s *store) seal() {
	s.cache = slices.Insert(s.cache, 0, newGeneration())
	s.scheduleWrite()
	if keep := max(generations, 1+s.unwritten); len(s.cache) > keep {
		s.cache = slices.Delete(s.cache, keep, len(s.cache))
	}
}

// sealRows schedules only the rows of the newest generation to be written. It evicts no state from the cache. s.mu is held.
func (s *store) sealRows() {
	newest := s.cache[0]
	s.cache = slices.Insert(s.cache, 1, &generation{dirty: newKeyTree(), rows: newest.rows, onlyRows: true})
	newest.bytes -= newest.rowBytes
	newest.rows = newRowTree()
	newest.rowBytes = 0
	newest.logBytes = 0
	s.scheduleWrite()
}

// scheduleWrite schedules the second-newest generation to be written. s.mu is held.
func (s *store) scheduleWrite() {
	s.hasFiles.Store(true)
	s.unwritten++
	if s.unwritten == 1 {
		s.activeOps++
		go s.writeSealed()
	}
}

// writeSealed writes generations in order, until none is left.
func (s *store) writeSealed() {
	defer s.endUse()

	s.mu.Lock()
	defer s.mu.Unlock()

	for s.unwritten > 0 {
		g := s.cache[s.unwritten]
		s.mu.Unlock()
		if s.Err() == nil {
			if err := s.write(g); err != nil {
				s.fail(err)
			}
		}

		if g.checkpoint != nil {
			close(g.checkpoint.taken)
		}

		s.mu.Lock()
		g.rows = newRowTree() // few rows are read again, and the garbage collector would have to scan them all
		if g.onlyRows {
			s.cache = slices.Delete(s.cache, s.unwritten, s.unwritten+1)
		}

		s.unwritten--
		s.changed.Broadcast()
	}
}

// HasFiles implements commit.Store.
func (s *store) HasFiles() bool { return s.hasFiles.Load() }

// Err implements commit.Store.
func (s *store) Err() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// fail records the store's first failure, and destroys the store. It does not take s.mu, because pebble calls it under its own
// lock.
func (s *store) fail(err error) {
	if !s.scratch {
		err = s.stores.classifyError(s.fs, err)
	}

	if !s.failure.CompareAndSwap(nil, &err) {
		return
	}

	go s.destroy() // pebble would retry a failed compaction without any delay. Stores.Close waits for this goroutine
	if !s.scratch {
		s.stores.NoteDamage(err)
		s.stores.Fail(err)
	}
}

// beginUse keeps the database open until endUse. It returns false once the store has failed or been destroyed.
func (s *store) beginUse() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.Err() != nil {
		return false
	}

	s.activeOps++
	return true
}

func (s *store) endUse() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.activeOps--
	s.changed.Broadcast()
}

// Close implements commit.Store.
func (s *store) Close() { s.closeOnce.Do(s.release) }

// release drops a reference, and destroys the store when the last reference is gone.
func (s *store) release() {
	s.mu.Lock()
	s.refs--
	last := s.refs == 0
	s.mu.Unlock()

	if last {
		s.destroy()
	}
}

// destroy closes and removes the working copy. Nothing depends on the removal, so its errors are ignored.
func (s *store) destroy() {
	s.destroyOnce.Do(func() {
		defer s.stores.remove(s)

		s.mu.Lock()
		for s.failure.CompareAndSwap(nil, &errClosed); s.activeOps > 0; {
			s.changed.Wait()
		}
		snapshots := s.snapshots
		s.cache = []*generation{newGeneration()}
		s.snapshots = nil
		s.mu.Unlock()

		if s.files == nil || s.broken.Load() {
			return
		}

		for snapshot := range snapshots {
			_ = snapshot.Close()
		}

		if db := s.db.Load(); db != nil {
			_ = db.Close()
		}

		_ = s.files.Close()
		_ = s.fs.RemoveAll(s.dir)
	})
}
