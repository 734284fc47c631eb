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

// This file contains a store's pebble operations: opening it, writing a sealed generation, and taking checkpoints. Only the
// goroutine of writeSealed calls write. Nothing here has to be synced, because the database is only a working copy. A store is
// the database of one ledger. A generation is one map of its cache, and is sealed once it accepts no more changes.

// sstableFormat is part of the stored format, and silos send each other sstables. A newer one requires a new view.Format.
const sstableFormat = pebble.FormatValueSeparation

// openDB creates the database: an empty one, or one with the files of a checkpoint.
func (s *store) openDB(checkpoint string) (err error) {
	if err := disk.MakeDir(s.fs, s.dir); err != nil {
		return err
	}

	s.files, err = pebblefs.Open(retryingFS{s.fs}, s.dir, s.fail)
	if err != nil {
		return err
	}

	if checkpoint != "" {
		if err := s.link(checkpoint); err != nil {
			return err
		}
	}

	options := &pebble.Options{
		FS: s.files, Cache: blockCache(s.stores), Logger: pebbleLogger{s}, FormatMajorVersion: sstableFormat,
		DisableWAL:          true,
		ErrorIfNotExists:    checkpoint != "",
		MemTableSize:        uint64(min(max(s.stores.generationBytes.Load()/5, 256<<10), 8<<20)), // pebble takes memtables from the block cache
		MaxManifestFileSize: 256 << 10,                                                           // each checkpoint copies it
		EventListener: &pebble.EventListener{
			DataCorruption:  func(i pebble.DataCorruptionInfo) { s.fail(pebblefs.Damage(i)) },
			BackgroundError: s.fail,
			FlushEnd:        func(pebble.FlushInfo) { s.flushed.Store(true) },
		},
		L0StopWritesThreshold: 1 << 20, // see maxUncompactedSSTables
	}

	options.Levels[0].FilterPolicy = bloom.FilterPolicy(10) // the other levels follow
	options.TargetFileSizes[0] = 8 << 20

	// The usual scheduler wakes ten times per second to check whether more compactions may run at once. Here only one may.
	options.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	db, err := pebble.Open(s.dir, options)
	if err == nil {
		s.db.Store(db)
	}

	return pebblefs.Explain(err)
}

// link shares the sstables of a checkpoint, which pebble never changes, and copies its other files.
func (s *store) link(checkpoint string) error {
	names, err := s.fs.List(checkpoint)
	if err != nil {
		return err
	}

	for _, name := range names {
		transfer := vfs.Copy
		if strings.HasSuffix(name, ".sst") {
			transfer = vfs.LinkOrCopy
		}

		if err := transfer(s.fs, s.fs.PathJoin(checkpoint, name), s.fs.PathJoin(s.dir, name)); err != nil {
			return err
		}
	}

	return nil
}

// pebbleLogger is pebble's logger.
type pebbleLogger struct{ store *store }

func (pebbleLogger) Infof(string, ...any)  {}
func (pebbleLogger) Errorf(string, ...any) {} // errors that matter are also reported as background errors

// Fatalf returns, although pebble does not expect it to. The silo shuts down gracefully, and whatever pebble does afterwards is
// ignored.
func (e pebbleLogger) Fatalf(format string, args ...any) {
	e.store.broken.Store(true)
	e.store.fail(fmt.Errorf(format, args...))
}

func read(db *pebble.DB, k commit.StateKey) (e entry, err error) {
	b, closer, err := db.Get(appendKey(nil, k))
	if errors.Is(err, pebble.ErrNotFound) {
		return entry{absent: true}, nil
	}
	if err != nil {
		return e, err
	}

	e.Value, err = decodeValue(b)
	return e, errors.Join(err, closer.Close())
}

// batchBytes is well below the size of pebble's memtable. A larger batch would become a file by itself.
const batchBytes = 64 << 10

// maxUncompactedSSTables is how many uncompacted sstables a read may have to search. At that limit, writes wait for a compaction.
// They do not wait inside pebble, which would never return if the compaction failed.
const maxUncompactedSSTables = 20

// awaitCompaction waits while pebble has too many uncompacted sstables. Even if it does not wait, it costs more than writing a
// small generation, so write calls it only after pebble has created an sstable.
func (s *store) awaitCompaction(db *pebble.DB) {
	for db.Metrics().Levels[0].Sublevels >= maxUncompactedSSTables && s.Err() == nil {
		time.Sleep(pollDelay)
	}
}

// diskReserve is how many bytes of the disk a scratch (temporary) store leaves free for the logs.
const diskReserve = 512 << 20

// changesByTable returns the changes of a sealed generation in the order of their keys in pebble: first the key prefix
// reminderTable, and then stateTable.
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

// write writes the changes of a generation to pebble. They are sorted, so the resulting files do not overlap.
func (s *store) write(g *generation) error {
	if s.db.Load() == nil {
		if err := s.openDB(""); err != nil {
			return err
		}
	}

	if s.scratch {
		if usage, err := s.fs.GetDiskUsage(s.dir); err == nil && usage.AvailBytes < diskReserve {
			return fmt.Errorf("the disk of %s has no space for a copy of the ledgers: free up twice their size", s.stores.Dir)
		}
	}

	db := s.db.Load()
	changes := g.changesByTable()
	if s.flushed.Swap(false) {
		s.awaitCompaction(db)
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

	// A checkpoint may be waiting for this generation. Pebble's write-ahead log is disabled, so only a flush puts the changes
	// into files.
	if g.checkpoint == nil {
		return nil
	}
	if err := cmp.Or(db.Flush(), s.Err()); err != nil {
		return err
	}

	return db.Checkpoint(g.checkpoint.dir)
}

// checkpoint implements commit.Checkpoint.
type checkpoint struct {
	store *store
	dir   string
	taken chan struct{} // closed when dir is complete, or the store has failed
}

// Checkpoint implements commit.Store. It seals the newest generation, and returns at once. write takes the checkpoint after
// that generation, and before any later one. The store stays open until Release.
func (s *store) Checkpoint() commit.Checkpoint {
	c := &checkpoint{store: s, dir: s.stores.newDir(s.fs), taken: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()

	s.refs++
	s.cache[0].checkpoint = c
	s.seal()

	return c
}

// MoveTo implements commit.Checkpoint.
func (c *checkpoint) MoveTo(dir string) error {
	<-c.taken
	if err := c.store.Err(); err != nil { // pebblefs hides failures from pebble
		return err
	}
	return c.store.fs.Rename(c.dir, dir)
}

// Release implements commit.Checkpoint.
func (c *checkpoint) Release() {
	<-c.taken
	if c.store.beginUse() {
		_ = c.store.fs.RemoveAll(c.dir) // if this fails, the next start removes it
		c.store.endUse()
	}

	c.store.release()
}
