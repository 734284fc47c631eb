package idempotency

import (
	"context"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file counts the bytes that each principal's keys use, for quotas, and removes expired keys every few minutes. The ledger
// reports each write (onWrites), and lockAndRefresh applies those writes to the counts before any use. claim.go claims the keys.
//
// An entry is the stored state of one idempotency key, and its owner is a hash of the principal. Keys are hashed to a fixed number
// of ledger records, and a bucket is the entries of one record.

const (
	// Expired entries are removed from the ledger after one to two times sweepInterval.
	sweepInterval = 5 * time.Minute
	// One write to the ledger sweeps at most this many records, or about this many bytes.
	sweepBatchRecords, sweepBatchBytes = 64, 128 << 10
)

// Store gives a silo access to the idempotency keys. Its methods may be called from any goroutine.
type Store struct {
	ledger        txnhost.Directory
	views         *view.Holder
	lifetime      context.Context
	cancel        context.CancelFunc
	startOnce     sync.Once
	running       sync.WaitGroup
	sweepFailures wire.Failing

	dirtyMu   sync.Mutex       // the ledger takes dirtyMu while it holds its own lock
	dirty     map[int]struct{} // the records that were written since the last lockAndRefresh
	reloadAll bool             // all records must be read again: at the start, and after a snapshot

	mu           sync.Mutex
	values       map[int][]byte   // the values of the records that have entries
	bytesByOwner map[string]int64 // the size of each owner's entries
	totalBytes   int64
}

// New returns a store that does nothing until Start.
func New(ledger txnhost.Directory, views *view.Holder) *Store {
	s := &Store{ledger: ledger, views: views, dirty: map[int]struct{}{}, values: map[int][]byte{}, bytesByOwner: map[string]int64{}}
	s.lifetime, s.cancel = context.WithCancel(context.Background())
	return s
}

// Start begins to count and to sweep the entries. Further calls do nothing.
func (s *Store) Start() {
	s.startOnce.Do(func() {
		unwatch := s.ledger.Ledger.WatchWrites(s.onWrites)
		s.onWrites(nil)

		s.running.Go(func() {
			defer unwatch()
			for backoff.Sleep(s.lifetime, sweepInterval+rand.N(sweepInterval)) { // Silos sweep at different times.
				s.views.Lull.Await(s.lifetime.Done()) // waits only while a test skips idle time
				s.sweepFailures.NoteFor(s.sweep(), 3*sweepInterval)
			}
		})
	})
}

// Context returns a context that is cancelled by Close.
func (s *Store) Context() context.Context { return s.lifetime }

// Close ends the sweeps.
func (s *Store) Close() {
	s.startOnce.Do(func() {})
	s.cancel()
	s.running.Wait()
}

// onWrites is called by the ledger, with nil after a snapshot.
func (s *Store) onWrites(writes []commit.Write) {
	s.dirtyMu.Lock()
	defer s.dirtyMu.Unlock()

	s.reloadAll = s.reloadAll || writes == nil
	for i := range writes {
		if key := &writes[i].Key; key.State == wire.PlaceState && key.Grain.Kind() == recordsKind {
			n, _ := strconv.Atoi(key.Grain.Key()) // Only keyOf creates such keys.
			s.dirty[n] = struct{}{}
		}
	}
}

// lockAndRefresh locks mu, and updates the counts with the writes that the ledger has applied.
func (s *Store) lockAndRefresh() {
	s.mu.Lock()
	s.dirtyMu.Lock()
	dirty := s.dirty
	reloadAll := s.reloadAll
	s.dirty = map[int]struct{}{}
	s.reloadAll = false
	s.dirtyMu.Unlock()

	for n := 0; reloadAll && n < numRecords; n++ {
		s.load(n)
	}

	for n := range dirty {
		s.load(n)
	}
}

func (s *Store) load(record int) {
	_, value, _ := s.ledger.Ledger.Get(keyOf(record))
	s.count(s.values[record], -1)
	delete(s.values, record)

	if len(value) > 0 {
		s.values[record] = value
		s.count(value, +1)
	}
}

func (s *Store) count(value []byte, sign int64) {
	b, _ := decodeBucket(value) // Store.Claim reports a record that cannot be decoded.
	for i := range b.entries {
		owner, size := string(b.entries[i].owner), sign*b.entries[i].size()
		s.totalBytes += size
		s.bytesByOwner[owner] += size

		if s.bytesByOwner[owner] == 0 {
			delete(s.bytesByOwner, owner)
		}
	}
}

func (s *Store) usage(owner string) (ownBytes, totalBytes int64) {
	s.lockAndRefresh()
	defer s.mu.Unlock()
	return s.bytesByOwner[owner], s.totalBytes
}

// sweep removes the entries that have expired.
func (s *Store) sweep() error {
	s.lockAndRefresh()
	values := maps.Clone(s.values)
	s.mu.Unlock()

	var due []commit.StateKey
	size := 0
	for record, value := range values {
		if b, err := decodeBucket(value); err == nil && b.expire() {
			due = append(due, keyOf(record))
			size = size + len(value)
		}

		if len(due) == sweepBatchRecords || size > sweepBatchBytes {
			if err := s.expire(due); err != nil {
				return err
			}
			due = nil
			size = 0
		}
	}

	return s.expire(due)
}

func (s *Store) expire(keys []commit.StateKey) error {
	ctx, cancel := link.Bounded(s.lifetime)
	defer cancel()

	return s.ledger.Change(ctx, keys, func(values [][]byte) error {
		for i, value := range values {
			if b, err := decodeBucket(value); err == nil && b.expire() {
				values[i] = b.append(nil)
			}
		}

		return nil
	})
}

// Examine reports the size of the entries, and sweeps that fail.
func (s *Store) Examine(f *wire.Findings) {
	s.sweepFailures.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "idempotency keys", What: "expired keys cannot be removed", Next: "Check that a majority of the silos is up",
	})

	if _, totalBytes := s.usage(""); totalBytes > 0 {
		f.Figure("martinelli_api_idempotency_bytes", "Size of the cluster's idempotency keys and their answers.", float64(totalBytes))
	}
}
