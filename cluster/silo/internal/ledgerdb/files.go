package ledgerdb

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/RaduBerinde/btreemap"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has a store's use of pebble: opening it, writing a sealed generation, and taking checkpoints. Only the goroutine
// of writeSealed calls write. Nothing here has to be synced, because the database is only a working copy.

// tableFormat is part of the stored format, and silos send each other tables. A newer one requires a new view.Format.
const tableFormat = pebble.FormatValueSeparation

// openDB makes the database: an empty one, or one with the files of a checkpoint.
func (s *store) openDB(checkpoint string) (err error) {
	if err := disk.MakeDir(s.on, s.dir); err != nil {
		return err
	}

	s.files, err = pebblefs.Open(retryingFS{s.on}, s.dir, s.fail)
	if err != nil {
		return err
	}

	if checkpoint != "" {
		if err := s.link(checkpoint); err != nil {
			return err
		}
	}

	options := &pebble.Options{
		FS: s.files, Cache: blockCache(s.of), Logger: events{s}, FormatMajorVersion: tableFormat,
		DisableWAL:          true,
		ErrorIfNotExists:    checkpoint != "",
		MemTableSize:        uint64(min(max(s.of.share.Load()/5, 256<<10), 8<<20)), // pebble takes them from the cache of blocks
		MaxManifestFileSize: 256 << 10,                                             // each checkpoint copies it
		EventListener: &pebble.EventListener{
			DataCorruption:  func(i pebble.DataCorruptionInfo) { s.fail(pebblefs.Damage(i)) },
			BackgroundError: s.fail,
			FlushEnd:        func(pebble.FlushInfo) { s.flushed.Store(true) },
		},
		L0StopWritesThreshold: 1 << 20, // see mostUnmerged
	}

	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10) // the other levels follow
	options.TargetFileSizes[0] = 8 << 20

	// The usual scheduler wakes ten times a second to see whether more compactions may run at once. Here only one may.
	options.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	db, err := pebble.Open(s.dir, options)
	if err == nil {
		s.db.Store(db)
	}

	return pebblefs.Explain(err)
}

// link shares the tables of a checkpoint, which pebble never changes, and copies its other files.
func (s *store) link(checkpoint string) error {
	names, err := s.on.List(checkpoint)
	if err != nil {
		return err
	}

	for _, name := range names {
		take := vfs.Copy
		if strings.HasSuffix(name, ".sst") {
			take = vfs.LinkOrCopy
		}

		if err := take(s.on, s.on.PathJoin(checkpoint, name), s.on.PathJoin(s.dir, name)); err != nil {
			return err
		}
	}

	return nil
}

// events is pebble's logger.
type events struct{ store *store }

func (events) Infof(string, ...any)  {}
func (events) Errorf(string, ...any) {} // what matters is a background error too

// Fatalf returns, although pebble does not expect it to. The silo ends in order, and nothing that pebble does counts any more.
func (e events) Fatalf(format string, args ...any) {
	e.store.broken.Store(true)
	e.store.fail(fmt.Errorf(format, args...))
}

func read(db *pebble.DB, k commit.StateKey) (e entry, err error) {
	b, held, err := db.Get(appendKey(nil, k))
	if errors.Is(err, pebble.ErrNotFound) {
		return entry{absent: true}, nil
	}
	if err != nil {
		return e, err
	}

	e.Value, err = decodeValue(b)
	return e, errors.Join(err, held.Close())
}

// batchBytes is well below the size of pebble's table in memory. A larger batch would become a file by itself.
const batchBytes = 64 << 10

// mostUnmerged is how many new tables a read may have to ask. Then writes wait for a merge. They do not wait inside pebble,
// which would never return if the merge failed.
const mostUnmerged = 20

// awaitMerge waits while pebble has too many unmerged tables. Even without a wait it costs more than the write of a small
// generation, so write calls it only after pebble has made a table.
func (s *store) awaitMerge(db *pebble.DB) {
	for db.Metrics().Levels[0].Sublevels >= mostUnmerged && s.Err() == nil {
		time.Sleep(pause)
	}
}

// reserve is how many bytes of the disk a scratch store leaves to the logs.
const reserve = 512 << 20

// changesByTable returns the changes of a sealed generation in the order of their keys in pebble.
func (g *generation) changesByTable() []change {
	all := make([]change, 0, g.dirty.Len())
	for _, table := range []byte{reminderTable, stateTable} {
		for k := range g.dirty.Ascend(btreemap.Min[commit.StateKey](), btreemap.Max[commit.StateKey]()) {
			if tableOf(k) == table {
				all = append(all, change{k, g.entries[k]})
			}
		}
	}

	return all
}

// write gives pebble the changes of a generation. They are sorted, so the files that they become do not overlap.
func (s *store) write(g *generation) error {
	if s.db.Load() == nil {
		if err := s.openDB(""); err != nil {
			return err
		}
	}

	if s.scratch {
		if room, err := s.on.GetDiskUsage(s.dir); err == nil && room.AvailBytes < reserve {
			return fmt.Errorf("the disk of %s has no room for a copy of the ledgers: make room for twice their size", s.of.Dir)
		}
	}

	db := s.db.Load()
	changes := g.changesByTable()
	if s.flushed.Swap(false) {
		s.awaitMerge(db)
	}

	batch := db.NewBatch()
	defer batch.Close()

	if err := s.writeRows(g, batch); err != nil {
		return err
	}

	var key, value []byte
	for i, c := range changes {
		var err error
		key = appendKey(key[:0], c.key)
		if c.absent {
			err = batch.Delete(key, nil)
		} else {
			value = appendValue(value[:0], c.Value)
			err = batch.Set(key, value, nil)
		}

		if err == nil && (batch.Len() >= batchBytes || i == len(changes)-1) {
			err = cmp.Or(batch.Commit(pebble.NoSync), s.Err())
			batch.Reset()
		}

		if err != nil {
			return err
		}
	}

	// then is the checkpoint that waits for this generation. Pebble has no log here, so only a flush puts the changes into
	// files.
	if g.then == nil {
		return nil
	}
	if err := cmp.Or(db.Flush(), s.Err()); err != nil {
		return err
	}

	return db.Checkpoint(g.then.dir)
}

// checkpoint implements commit.Checkpoint.
type checkpoint struct {
	of    *store
	dir   string
	taken chan struct{} // closed when dir is whole, or the store has failed
}

// Checkpoint implements commit.Store. It seals the newest generation, and returns at once. write takes the checkpoint after
// that generation, and before any later one. The store stays open until Release.
func (s *store) Checkpoint() commit.Checkpoint {
	c := &checkpoint{of: s, dir: s.of.newDir(s.on), taken: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()

	s.users++
	s.cache[0].then = c
	s.seal()

	return c
}

// MoveTo implements commit.Checkpoint.
func (c *checkpoint) MoveTo(dir string) error {
	<-c.taken
	if err := c.of.Err(); err != nil { // pebblefs hides failures from pebble
		return err
	}
	return c.of.on.Rename(c.dir, dir)
}

// Release implements commit.Checkpoint.
func (c *checkpoint) Release() {
	<-c.taken
	if c.of.enter() {
		_ = c.of.on.RemoveAll(c.dir) // or the next start does
		c.of.leave()
	}

	c.of.release()
}
