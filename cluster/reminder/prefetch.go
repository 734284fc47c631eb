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
	// askedBytes bounds the keys of one request.
	askedBytes = 24 << 10
	// cacheBytes bounds the records of a prefetchCache, and mostExpected the grains that it expects.
	cacheBytes, mostExpected = 2 << 20, 16 << 10
)

// prefetchCache has records of reminders that were read ahead from one ledger. Each serves one load. Dropping any of them is
// safe. The zero value is ready.
type prefetchCache struct {
	used atomic.Bool // by a load, since the last news that were empty

	mu       sync.Mutex
	expected map[wire.ID]struct{}
	records  map[wire.ID]*cachedRecord
	bytes    int
}

// cachedRecord enters the cache before its request is sent, so that a change of the grain meanwhile drops it.
type cachedRecord struct {
	link.Stored
	size int // 0 until it has come
}

// expect says that a grain is about to be loaded.
func (e *prefetchCache) expect(grain wire.ID) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.expected == nil || len(e.expected) >= mostExpected {
		e.expected = map[wire.ID]struct{}{}
	}
	if e.records[grain] == nil {
		e.expected[grain] = struct{}{}
	}
}

// outdate says that the reminders of some grains have changed.
func (e *prefetchCache) outdate(grains []wire.ID) {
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

// drop is called under mu.
func (e *prefetchCache) drop(grain wire.ID) {
	if r := e.records[grain]; r != nil {
		e.bytes -= r.size
		delete(e.records, grain)
	}
}

// load returns the reminders of a grain, from the cache or by read. read returns the states of the first keys, at least one,
// and is called without the lock.
func (e *prefetchCache) load(grain wire.ID, read func([]commit.StateKey) ([]link.Stored, error)) (link.Stored, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	defer e.drop(grain) // also if another request has it: that may be older than what this load returns
	e.used.Store(true)
	delete(e.expected, grain)
	if r := e.records[grain]; r != nil && r.size > 0 {
		return r.Stored, nil
	}
	keys, asked := e.question(grain)
	e.mu.Unlock()

	states, err := read(keys)
	e.mu.Lock()
	for i := 1; i < len(keys); i++ {
		switch r := asked[i]; {
		case e.records[keys[i].Grain] != r: // dropped or asked for anew meanwhile, so this answer may be old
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

// question returns the keys for one request: that of grain, and then those of expected grains. For each of the latter it
// enters an empty record, which it returns at the same index. It is called under mu.
func (e *prefetchCache) question(grain wire.ID) ([]commit.StateKey, []*cachedRecord) {
	if e.records == nil || e.bytes > cacheBytes {
		e.records = map[wire.ID]*cachedRecord{}
		e.bytes = 0
	}

	keys := []commit.StateKey{remindersOf(grain)}
	asked := []*cachedRecord{nil}
	room := askedBytes
	for other := range e.expected {
		room -= (link.Stored{Key: remindersOf(other)}).Size()
		if room < 0 {
			break
		}

		delete(e.expected, other)
		e.records[other] = &cachedRecord{}
		keys = append(keys, remindersOf(other))
		asked = append(asked, e.records[other])
	}

	return keys, asked
}
