package reminder

import (
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const (
	// askedBytes bounds the keys of one request.
	askedBytes = 24 << 10
	// earlyBytes and mostExpected bound an early.
	earlyBytes, mostExpected = 2 << 20, 16 << 10
)

// early saves round trips to one ledger. The service loads one grain after the other, so each request also asks for others that
// it has heard of. Their records wait here for one load. Dropping any of them is safe. The zero value is ready.
type early struct {
	used atomic.Bool // by a load, since the last news that were empty

	mu       sync.Mutex
	expected map[wire.ID]struct{}
	records  map[wire.ID]*earlyRecord
	bytes    int
}

// earlyRecord is entered before it is asked for, so that a change meanwhile drops it.
type earlyRecord struct {
	link.Stored
	size int // 0 until it has come
}

// expect says that a grain is about to be loaded.
func (e *early) expect(grain wire.ID) {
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
func (e *early) outdate(grains []wire.ID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, grain := range grains {
		e.drop(grain)
	}
}

func (e *early) clear() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.expected, e.records, e.bytes = nil, nil, 0
}

// drop is called under mu.
func (e *early) drop(grain wire.ID) {
	if r := e.records[grain]; r != nil {
		e.bytes -= r.size
		delete(e.records, grain)
	}
}

// load returns the reminders of a grain. Read returns the first of some states, at least one.
func (e *early) load(grain wire.ID, read func([]commit.StateKey) ([]link.Stored, error)) (link.Stored, error) {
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
		case e.records[keys[i].Grain] != r:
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

// question returns the key of a grain, and after it those of expected ones. It is called under mu.
func (e *early) question(grain wire.ID) ([]commit.StateKey, []*earlyRecord) {
	if e.records == nil || e.bytes > earlyBytes {
		e.records, e.bytes = map[wire.ID]*earlyRecord{}, 0
	}
	keys, asked, room := []commit.StateKey{remindersOf(grain)}, []*earlyRecord{nil}, askedBytes
	for other := range e.expected {
		if room -= (link.Stored{Key: remindersOf(other)}).Size(); room < 0 {
			break
		}
		delete(e.expected, other)
		e.records[other] = &earlyRecord{}
		keys, asked = append(keys, remindersOf(other)), append(asked, e.records[other])
	}
	return keys, asked
}
