package ledgerdb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Stores creates the store (the database) of each ledger, divides the cache among the stores, and closes them when the
// incarnation ends. If it finds damage, it leaves a marker file for the next start, which then checks all of pebble's files
// (sstables).

// Config is what [Stores] depends on.
type Config struct {
	FS    disk.FS
	Dir   string // the directory of the working copies; empty for an in-memory silo
	Cache int    // bytes for all stores together
	// Lister assigns states to sorted lists. It is used by all ledgers except scratch ledgers.
	Lister commit.Lister
	// Fail is called with the first failure of each store: a *consensus.DiskFailed or a *consensus.Damaged.
	Fail func(error)
}

// Stores creates the stores of one incarnation, which share one cache.
type Stores struct {
	Config
	dirCounter      atomic.Uint64 // generates directory names
	generationBytes atomic.Int64  // the size limit of one generation (one map of a store's cache)
	damageOnce      sync.Once

	mu     sync.Mutex
	open   map[openStore]struct{}
	blocks interface{ Unref() } // a *pebble.Cache; nil until a store has files
	closed bool
}

// openStore is a *store. No field or method of Stores names that type, because each package that uses Stores would then compile
// the generic code of pebble and btreemap again.
type openStore interface {
	purge(ctx context.Context, partlyDeleted, deleted []pebble.KeyRange) error
	destroy()
}

// New returns the Stores of an incarnation. It touches no file.
func New(c Config) *Stores { return &Stores{Config: c, open: map[openStore]struct{}{}} }

// Clear removes the working copies. The caller must have locked the data directory.
func (s *Stores) Clear() error {
	if s.Dir == "" {
		return nil
	}
	if _, err := s.FS.Stat(s.Dir); err != nil { // most incarnations never create the directory, and the later startup steps detect a failing disk
		return nil
	}

	return s.FS.RemoveAll(s.Dir)
}

// Ledger returns an empty ledger, which has a store unless the silo is in memory. The caller must close it.
func (s *Stores) Ledger(c commit.Config) *commit.Ledger {
	c.Lister = s.Lister
	if s.Dir != "" {
		c.NewStore = func() commit.Store { return addStore(s, s.FS) }
	}
	return commit.NewLedger(c)
}

// Scratch is like [Stores.Ledger], but for a temporary ledger that no log feeds. Its failure affects only that ledger. It also
// fails when ctx ends, and before it would fill the disk.
func (s *Stores) Scratch(ctx context.Context, c commit.Config) *commit.Ledger {
	if s.Dir != "" {
		c.NewStore = func() commit.Store {
			created := addStore(s, s.FS)
			created.scratch = true
			context.AfterFunc(ctx, created.destroy)
			return created
		}
	}

	return commit.NewLedger(c)
}

// damageMarkerPath returns the path of the file that tells the next start about damage.
func (s *Stores) damageMarkerPath() string { return s.Dir + ".damaged" }

// NoteDamage makes the next start read all sstables, if err is a *consensus.Damaged.
func (s *Stores) NoteDamage(err error) {
	if s.Dir != "" && errors.As(err, new(*consensus.Damaged)) {
		// if this fails, the next start finds the damage the same way as this incarnation
		s.damageOnce.Do(func() { _ = disk.Replace(s.FS, s.damageMarkerPath(), nil) })
	}
}

// WasDamaged reports whether an incarnation has recorded damage, and none has called Checked since.
func (s *Stores) WasDamaged() bool {
	if s.Dir == "" {
		return false
	}
	_, err := s.FS.Stat(s.damageMarkerPath())
	return err == nil
}

// Checked records that all ledgers have started with intact sstables.
func (s *Stores) Checked() { _ = s.FS.Remove(s.damageMarkerPath()) } // if this fails, the next start checks them again

// Open returns a store with the states of a checkpoint, which it does not change. It reads none of the states.
func (s *Stores) Open(fs disk.FS, checkpoint string) (commit.Store, error) {
	opened := addStore(s, fs)
	if !opened.beginUse() {
		return nil, errClosed
	}

	opened.hasFiles.Store(true)
	if err := opened.openDB(checkpoint); err != nil {
		opened.fail(err)
	}

	opened.endUse()
	if err := opened.Err(); err != nil {
		opened.Close()
		return nil, err
	}

	return opened, nil
}

func addStore(s *Stores, fs disk.FS) *store {
	created := newStore(s, fs)
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		created.failure.Store(&errClosed)
	}

	s.open[created] = struct{}{}
	s.divideCache()
	return created
}

func (s *Stores) remove(closed openStore) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, closed)
	s.divideCache()
}

// divideCache gives half of the cache to the generations of all stores. Pebble's block cache gets the other half, because a read
// from disk is much slower if it must load filters and indexes too. s.mu is held.
func (s *Stores) divideCache() {
	s.generationBytes.Store(int64(s.Cache / 2 / generations / max(1, len(s.open))))
}

// LogLimit returns how many bytes of a ledger's log trigger a snapshot. Startup replays that log, which is slower with a small
// cache.
func (s *Stores) LogLimit() int64 {
	return min(int64(max(s.Cache/8, 1<<20)), tuning.Get().SnapshotAfter)
}

func blockCache(s *Stores) *pebble.Cache {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.blocks == nil {
		s.blocks = pebble.NewCache(int64(s.Cache / 2))
	}

	return s.blocks.(*pebble.Cache)
}

func (s *Stores) newDir(fs disk.FS) string {
	return fs.PathJoin(s.Dir, strconv.FormatUint(s.dirCounter.Add(1), 10))
}

// Close destroys all stores, even those that still have unreleased store snapshots.
func (s *Stores) Close() {
	s.mu.Lock()
	open := slices.Collect(maps.Keys(s.open))
	wasClosed := s.closed
	s.closed = true
	s.mu.Unlock()

	if wasClosed {
		return
	}

	for _, opened := range open {
		opened.destroy()
	}

	if s.blocks != nil {
		s.blocks.Unref()
		_ = s.Clear() // if this fails, the next start clears the directory
	}
}

var errClosed = errors.New("this replica of the ledger is closed")

// classifyError wraps a failure as a *consensus.DiskFailed or a *consensus.Damaged for the data directory.
func (s *Stores) classifyError(fs disk.FS, err error) error {
	dir := fs.PathDir(s.Dir)
	err = consensus.DiskError(dir, fmt.Errorf("the states of the ledger: %w", err))
	if errors.As(err, new(*consensus.DiskFailed)) {
		return err
	}

	return &consensus.Damaged{Dir: dir, Cause: err}
}
