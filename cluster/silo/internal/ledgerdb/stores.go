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

// Stores makes the store of each ledger, divides the cache among them, and closes them with the incarnation. It also leaves
// a note of damage for the next start, which then checks all tables.

// Config is what [Stores] depends on.
type Config struct {
	FS    disk.FS
	Dir   string // of the working copies; empty for a silo in memory
	Cache int    // bytes for all stores together
	// Lister is that of all ledgers but scratch ones.
	Lister commit.Lister
	// Fail is told of the first failure of each store: a *consensus.DiskFailed or a *consensus.Damaged.
	Fail func(error)
}

// Stores makes the stores of one incarnation, which share its cache.
type Stores struct {
	Config
	made   atomic.Uint64 // names directories
	share  atomic.Int64  // bytes of one generation of one store
	noting sync.Once

	mu     sync.Mutex
	open   map[openStore]struct{}
	blocks interface{ Unref() } // a *pebble.Cache; nil until a store has files
	closed bool
}

// openStore is a *store. No field or method of Stores names that type, because each package that uses Stores would compile
// the generic code of pebble and btreemap again.
type openStore interface {
	purge(ctx context.Context, mixed, gone []pebble.KeyRange) error
	end()
}

// New returns the Stores of an incarnation. It touches no file.
func New(c Config) *Stores { return &Stores{Config: c, open: map[openStore]struct{}{}} }

// Clear removes the working copies. The caller has locked the data directory.
func (s *Stores) Clear() error {
	if s.Dir == "" {
		return nil
	}
	if _, err := s.FS.Stat(s.Dir); err != nil { // most incarnations never make it, and a disk that fails is found by others
		return nil
	}

	return s.FS.RemoveAll(s.Dir)
}

// Ledger returns an empty ledger, which has a store unless the silo is in memory. Close it.
func (s *Stores) Ledger(c commit.Config) *commit.Ledger {
	c.Lister = s.Lister
	if s.Dir != "" {
		c.NewStore = func() commit.Store { return addStore(s, s.FS) }
	}
	return commit.NewLedger(c)
}

// Scratch is [Stores.Ledger] for one that no log feeds. Its failure is its own. It also fails when ctx ends, and before it
// would fill the disk.
func (s *Stores) Scratch(ctx context.Context, c commit.Config) *commit.Ledger {
	if s.Dir != "" {
		c.NewStore = func() commit.Store {
			made := addStore(s, s.FS)
			made.scratch = true
			context.AfterFunc(ctx, made.end)
			return made
		}
	}

	return commit.NewLedger(c)
}

// damageNote is the file that tells the next start of damage.
func (s *Stores) damageNote() string { return s.Dir + ".damaged" }

// NoteDamage has the next start read all tables, if err is a *consensus.Damaged.
func (s *Stores) NoteDamage(err error) {
	if s.Dir != "" && errors.As(err, new(*consensus.Damaged)) {
		s.noting.Do(func() { _ = disk.Replace(s.FS, s.damageNote(), nil) }) // or that start finds the damage as this one did
	}
}

// WasDamaged says whether an incarnation has noted damage, and none has called Checked since.
func (s *Stores) WasDamaged() bool {
	if s.Dir == "" {
		return false
	}
	_, err := s.FS.Stat(s.damageNote())
	return err == nil
}

// Checked says that all ledgers have begun with tables that are whole.
func (s *Stores) Checked() { _ = s.FS.Remove(s.damageNote()) } // or the next start checks them again

// Open returns a store with the states of a checkpoint, which it does not change. It reads none of them.
func (s *Stores) Open(on disk.FS, checkpoint string) (commit.Store, error) {
	made := addStore(s, on)
	if !made.enter() {
		return nil, errClosed
	}

	made.hasFiles.Store(true)
	if err := made.openDB(checkpoint); err != nil {
		made.fail(err)
	}

	made.leave()
	if err := made.Err(); err != nil {
		made.Close()
		return nil, err
	}

	return made, nil
}

func addStore(s *Stores, on disk.FS) *store {
	made := newStore(s, on)
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		made.failure.Store(&errClosed)
	}

	s.open[made] = struct{}{}
	s.divide()
	return made
}

func (s *Stores) remove(gone openStore) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, gone)
	s.divide()
}

// divide gives half of the cache to the generations of all stores. Pebble's blocks get the other half, because a read
// from disk is much slower if it must load filters and indexes too. s.mu is held.
func (s *Stores) divide() { s.share.Store(int64(s.Cache / 2 / generations / max(1, len(s.open)))) }

// LogLimit is how many bytes of a ledger's log make a snapshot due. A start applies that log, which is slower with a small cache.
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

func (s *Stores) newDir(on disk.FS) string {
	return on.PathJoin(s.Dir, strconv.FormatUint(s.made.Add(1), 10))
}

// Close ends all stores, also those that are still captured.
func (s *Stores) Close() {
	s.mu.Lock()
	open := slices.Collect(maps.Keys(s.open))
	was := s.closed
	s.closed = true
	s.mu.Unlock()

	if was {
		return
	}

	for _, one := range open {
		one.end()
	}

	if s.blocks != nil {
		s.blocks.Unref()
		_ = s.Clear() // or the next start does
	}
}

var errClosed = errors.New("this replica of the ledger is closed")

// explain says what a failure means for the data directory.
func (s *Stores) explain(on disk.FS, err error) error {
	dir := on.PathDir(s.Dir)
	err = consensus.DiskError(dir, fmt.Errorf("the states of the ledger: %w", err))
	if errors.As(err, new(*consensus.DiskFailed)) {
		return err
	}

	return &consensus.Damaged{Dir: dir, Cause: err}
}
