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

// store implements commit.Store. Its cache is a few generations, and the newest takes all that is read or written. When that is
// full it is sealed, a goroutine writes its changes, and the oldest is dropped. A store that never fills one makes no file.
type store struct {
	of       *Stores
	on       disk.FS
	dir      string
	scratch  bool        // see Stores.Scratch
	hasFiles atomic.Bool // a generation was sealed, or the store began with a checkpoint
	failure  atomic.Pointer[error]
	flushed  atomic.Bool // pebble has made a table since write has counted them
	broken   atomic.Bool // pebble may hold its locks for ever
	ending   sync.Once
	closing  sync.Once

	files *pebblefs.FS              // set before db
	db    atomic.Pointer[pebble.DB] // nil until the first generation is written

	mu        sync.Mutex
	changed   sync.Cond     // of unwritten, busy and failure
	cache     []*generation // the newest first
	unwritten int           // how many after the newest pebble may lack
	busy      int           // goroutines that use pebble
	users     int           // the ledger, its captures and its checkpoints
	snapshots map[*pebble.Snapshot]struct{}
}

// generations is how many a store keeps: one that fills, one that may be unwritten, and one for reads alone.
const generations = 3

// generation never changes once it is sealed, but lets go of its rows when pebble has them.
type generation struct {
	entries map[commit.StateKey]entry
	dirty   *keyTree // the keys of the dirty entries
	rows    *rowTree
	bytes   int64
	then    *checkpoint // is taken when this generation is written, and no later one

	rowBytes, logBytes int64 // the parts of bytes for all rows, and for those of a region's log
	onlyRows           bool  // it was split off the newest, and leaves the cache when it is written

	captures []*captured // those that were made while it was the newest; this list also shrinks after the seal
}

// entry is a state in the cache, or the knowledge that there is none.
type entry struct {
	commit.Value
	absent bool
	dirty  bool // it was changed in this generation
}

type keyTree = btreemap.BTreeMap[commit.StateKey, struct{}]

// entryCost is about what an entry takes beside its key and value, in a map that has just grown and in the tree of keys.
const entryCost = 250

func (g *generation) put(k commit.StateKey, e entry) {
	old, had := g.entries[k]
	if old.dirty {
		for _, c := range g.captures {
			c.preserve(k, old)
		}
	} else if e.dirty {
		g.dirty.ReplaceOrInsert(k, struct{}{})
	}

	g.bytes += int64(len(e.Bytes) - len(old.Bytes))
	if !had {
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

func newStore(of *Stores, on disk.FS) *store {
	s := &store{of: of, on: on, dir: of.newDir(on), cache: []*generation{newGeneration()}, users: 1, snapshots: map[*pebble.Snapshot]struct{}{}}
	s.changed.L = &s.mu
	return s
}

// Get implements commit.Store.
func (s *store) Get(k commit.StateKey) (commit.Value, bool, error) {
	if e, known := s.cached(k); known {
		return e.Value, !e.absent, s.Err()
	}
	if !s.enter() {
		return commit.Value{}, false, s.Err()
	}
	defer s.leave()

	e, err := read(s.db.Load(), k)
	if err != nil {
		s.fail(err)
		return commit.Value{}, false, s.Err()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.remember(k, e) // it is still current, because no Put runs beside a Get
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
				s.remember(k, e)
			}
			return e, true
		}
	}

	return entry{absent: true}, s.db.Load() == nil
}

// remember keeps what was read, unless it would have to wait for room. s.mu is held.
func (s *store) remember(k commit.StateKey, e entry) {
	if s.isFull() && s.unwritten == 0 {
		s.seal()
	}

	if !s.isFull() {
		k.Grain = wire.NewID(strings.Clone(k.Grain.Kind()), strings.Clone(k.Grain.Key()))
		e.dirty = false
		s.cache[0].put(k, e)
	}
}

// isFull says whether the newest generation has used its share of the cache. s.mu is held.
func (s *store) isFull() bool { return s.cache[0].bytes > s.of.share.Load() }

// Put implements commit.Store.
func (s *store) Put(k commit.StateKey, v commit.Value) { s.change(k, entry{Value: v, dirty: true}) }

// Remove implements commit.Store.
func (s *store) Remove(k commit.StateKey) { s.change(k, entry{absent: true, dirty: true}) }

// awaitRoom returns when the newest generation can take a change, and false after a failure. s.mu is held.
func (s *store) awaitRoom() bool {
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

	if !s.awaitRoom() {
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

// seal begins a new generation, and has the last one written. It drops the oldest, but never one that is unwritten. s.mu is
// held.
func (s *store) seal() {
	s.cache = slices.Insert(s.cache, 0, newGeneration())
	s.noteSealed()
	if keep := max(generations, 1+s.unwritten); len(s.cache) > keep {
		s.cache = slices.Delete(s.cache, keep, len(s.cache))
	}
}

// sealRows has the rows of the newest generation written. No state leaves the cache for that. s.mu is held.
func (s *store) sealRows() {
	newest := s.cache[0]
	s.cache = slices.Insert(s.cache, 1, &generation{dirty: newKeyTree(), rows: newest.rows, onlyRows: true})
	newest.bytes -= newest.rowBytes
	newest.rows = newRowTree()
	newest.rowBytes = 0
	newest.logBytes = 0
	s.noteSealed()
}

// noteSealed has the generation after the newest written. s.mu is held.
func (s *store) noteSealed() {
	s.hasFiles.Store(true)
	s.unwritten++
	if s.unwritten == 1 {
		s.busy++
		go s.writeSealed()
	}
}

// writeSealed writes generations in their order, until none is left.
func (s *store) writeSealed() {
	defer s.leave()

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

		if g.then != nil {
			close(g.then.taken)
		}

		s.mu.Lock()
		g.rows = newRowTree() // few are read again, and the collector would follow all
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

// fail does not take s.mu, because pebble calls it under its own lock.
func (s *store) fail(err error) {
	if !s.scratch {
		err = s.of.explain(s.on, err)
	}

	if !s.failure.CompareAndSwap(nil, &err) {
		return
	}

	go s.end() // pebble repeats a failed merge without a pause. Stores.Close waits for this
	if !s.scratch {
		s.of.NoteDamage(err)
		s.of.Fail(err)
	}
}

// enter keeps the database open until leave. It refuses once the store has failed or ended.
func (s *store) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.Err() != nil {
		return false
	}

	s.busy++
	return true
}

func (s *store) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy--
	s.changed.Broadcast()
}

// Close implements commit.Store.
func (s *store) Close() { s.closing.Do(s.release) }

// release ends the store with its last user.
func (s *store) release() {
	s.mu.Lock()
	s.users--
	last := s.users == 0
	s.mu.Unlock()

	if last {
		s.end()
	}
}

// end removes the working copy. Nothing depends on that, so failures do not count.
func (s *store) end() {
	s.ending.Do(func() {
		defer s.of.remove(s)

		s.mu.Lock()
		for s.failure.CompareAndSwap(nil, &errClosed); s.busy > 0; {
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
		_ = s.on.RemoveAll(s.dir)
	})
}
