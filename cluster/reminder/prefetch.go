package reminder

import (
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file saves round trips when reminders are read at the leader of a ledger (remote.go). The service loads one grain
// after the other. So each request also asks for other grains that the service is about to load, and their records wait in a
// cache.

const (
	// maxRequestBytes limits the total size of the keys in one request.
	maxRequestBytes = 24 << 10
	// maxCacheBytes bounds the records of a prefetchCache, and maxExpected the grains that it expects, which are those about to
	// be loaded.
	maxCacheBytes, maxExpected = 2 << 20, 16 << 10
)

// prefetchCache holds records of reminders that were read ahead from one ledger. Each serves one load. Dropping any of them is
// safe. The zero value is ready to use.
type prefetchCache struct {
	used atomic.Bool // a load has used the cache since the last poll that returned no changes

	mu       sync.Mutex
	expected map[wire.ID]struct{}
	records  map[wire.ID]*cachedRecord
	bytes    int
}

// cachedRecord enters the cache before its request is sent, so that a change of the grain meanwhile drops it.
type cachedRecord struct {
	link.Stored
	size int // 0 until the reply has arrived
}

// expect records that a grain is about to be loaded.
func (e *prefetchCache) expect(grain wire.ID) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.expected == nil || len(e.expected) >= maxExpected {
		e.expected = map[wire.ID]struct{}{}
	}
	if e.records[grain] == nil {
		e.expected[grain] = struct{}{}
	}
}

// invalidate drops the records of grains whose reminders have changed.
func (e *prefetchCache) invalidate(grains []wire.ID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, grain := range grains {
		e.drop(grain)
	}
}

func (e *prefetchCache) clear() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.expected = nil
	e.records = nil
	e.bytes = 0
}

// drop removes the cached record of a grain. It is called under mu.
func (e *prefetchCache) drop(grain wire.ID) {
	if r := e.records[grain]; r != nil {
		e.bytes -= r.size
		delete(e.records, grain)
	}
}

// load returns the reminders of a grain, from the cache or by calling read. read returns the states of the first keys, at least
// one, and is called without the lock.
func (e *prefetchCache) load(grain wire.ID, read func([]commit.StateKey) ([]link.Stored, error)) (link.Stored, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.drop(grain) // also if another request is fetching it: that reply may be older than what this load returns
	e.used.Store(true)
	delete(e.expected, grain)
	if r := e.records[grain]; r != nil && r.size > 0 {
		return r.Stored, nil
	}
	keys, placeholders := e.buildRequest(grain)
	e.mu.Unlock()

	states, err := read(keys)
	e.mu.Lock()
	for i := 1; i < len(keys); i++ {
		switch r := placeholders[i]; {
		case e.records[keys[i].Grain] != r: // dropped or requested again in the meantime, so this reply may be stale
		case err != nil || i >= len(states):
			e.drop(keys[i].Grain)
		default:
			states[i].Key = keys[i]
			r.Stored, r.size = states[i], states[i].Size()
			e.bytes += r.size
		}
	}

	if err != nil {
		return link.Stored{}, err
	}

	return states[0], nil
}

// buildRequest returns the keys for one request: that of grain, and then the keys of expected grains. For each of the latter it
// inserts an empty record, which it returns at the same index. It is called under mu.
func (e *prefetchCache) buildRequest(grain wire.ID) ([]commit.StateKey, []*cachedRecord) {
	if e.records == nil || e.bytes > maxCacheBytes {
		e.records = map[wire.ID]*cachedRecord{}
		e.bytes = 0
	}

	keys := []commit.StateKey{remindersOf(grain)}
	placeholders := []*cachedRecord{nil}
	remainingBytes := maxRequestBytes
	for other := range e.expected {
		remainingBytes -= (link.Stored{Key: remindersOf(other)}).Size()
		if remainingBytes < 0 {
			break
		}

		delete(e.expected, other)
		e.records[other] = &cachedRecord{}
		keys = append(keys, remindersOf(other))
		placeholders = append(placeholders, e.records[other])
	}

	return keys, placeholders
}
