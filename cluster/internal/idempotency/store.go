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
	"github.com/martinelli-go/martinelli/txn/host"
)

// This file counts the bytes that each principal's keys take, for quotas, and removes expired keys every few minutes. The
// ledger reports each write (written), and lock takes those into the counts before any use. claim.go claims the keys.

const (
	// Expired entries leave the ledger after one to two times sweepEvery.
	sweepEvery = 5 * time.Minute
	// One entry of the ledger sweeps so many records, or about so many bytes.
	sweptRecords, sweptBytes = 64, 128 << 10
)

// Store is a silo's way to the keys. Its methods may be called from any goroutine.
type Store struct {
	ledger   host.Directory
	views    *view.Holder
	life     context.Context
	end      context.CancelFunc
	starting sync.Once
	running  sync.WaitGroup
	sweeping wire.Failing

	newsMu   sync.Mutex       // the ledger takes it while it is locked
	news     map[int]struct{} // the records that were written since the last lock
	restored bool             // all records must be read again: at the start, and after a snapshot

	mu     sync.Mutex
	values map[int][]byte   // of the records that have entries
	owned  map[string]int64 // bytes, by owner
	bytes  int64
}

// New returns a store that does nothing until Start.
func New(ledger host.Directory, views *view.Holder) *Store {
	s := &Store{ledger: ledger, views: views, news: map[int]struct{}{}, values: map[int][]byte{}, owned: map[string]int64{}}
	s.life, s.end = context.WithCancel(context.Background())
	return s
}

// Start begins to count and to sweep the entries. Further calls do nothing.
func (s *Store) Start() {
	s.starting.Do(func() {
		unwatch := s.ledger.Ledger.WatchWrites(s.written)
		s.written(nil)

		s.running.Go(func() {
			defer unwatch()
			for backoff.Sleep(s.life, sweepEvery+rand.N(sweepEvery)) { // Silos sweep at different times.
				s.views.Lull.Await(s.life.Done())
				s.sweeping.NoteFor(s.sweep(), 3*sweepEvery)
			}
		})
	})
}

// Context ends at Close.
func (s *Store) Context() context.Context { return s.life }

// Close ends the sweeps.
func (s *Store) Close() {
	s.starting.Do(func() {})
	s.end()
	s.running.Wait()
}

// written is called by the ledger, with nil after a snapshot.
func (s *Store) written(writes []commit.Write) {
	s.newsMu.Lock()
	defer s.newsMu.Unlock()

	s.restored = s.restored || writes == nil
	for i := range writes {
		if key := &writes[i].Key; key.State == wire.PlaceState && key.Grain.Kind() == recordsKind {
			n, _ := strconv.Atoi(key.Grain.Key()) // Only keyOf makes them.
			s.news[n] = struct{}{}
		}
	}
}

// lock locks mu, and takes in what the ledger has applied.
func (s *Store) lock() {
	s.mu.Lock()
	s.newsMu.Lock()
	news := s.news
	restored := s.restored
	s.news = map[int]struct{}{}
	s.restored = false
	s.newsMu.Unlock()

	for n := 0; restored && n < records; n++ {
		s.load(n)
	}

	for n := range news {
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
	b, _ := decodeBucket(value) // A claim reports a record that cannot be read.
	for i := range b.entries {
		owner, size := string(b.entries[i].owner), sign*b.entries[i].size()
		s.bytes += size
		s.owned[owner] += size

		if s.owned[owner] == 0 {
			delete(s.owned, owner)
		}
	}
}

func (s *Store) usage(owner string) (own, all int64) {
	s.lock()
	defer s.mu.Unlock()
	return s.owned[owner], s.bytes
}

// sweep removes the entries that have expired.
func (s *Store) sweep() error {
	s.lock()
	values := maps.Clone(s.values)
	s.mu.Unlock()

	var due []commit.StateKey
	size := 0
	for record, value := range values {
		if b, err := decodeBucket(value); err == nil && b.expire() {
			due = append(due, keyOf(record))
			size = size + len(value)
		}

		if len(due) == sweptRecords || size > sweptBytes {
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
	ctx, cancel := link.Bounded(s.life)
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
	s.sweeping.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "idempotency keys", What: "expired keys cannot be removed", Next: "Check that a majority of the silos is up",
	})

	if _, all := s.usage(""); all > 0 {
		f.Figure("martinelli_api_idempotency_bytes", "Size of the cluster's idempotency keys and their answers.", float64(all))
	}
}
