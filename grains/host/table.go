package host

import (
	"hash/maphash"
	"math"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// table finds the activations of a host by the ids of their grains. It has shards with a lock each, so that calls of different
// grains seldom contend. It also numbers the turns.
type table struct {
	shards [shards]shard
	first  commit.CallID // lower than the numbers of all turns here
	seed   maphash.Seed
}

func (t *table) init() {
	t.seed = maphash.MakeSeed()
	t.first = commit.CallID(rand.Uint64N(1<<48) &^ (shards - 1)) // random, so that turn numbers differ between hosts
	for i := range t.shards {
		t.shards[i].byTag = map[uint32]uint32{}
	}
}

// locate returns the shard of a grain, and its hash. The seed is random, so callers cannot choose keys that collide.
func (t *table) locate(id wire.ID) (*shard, uint64) {
	hash := maphash.Comparable(t.seed, id)
	return &t.shards[shardOf(hash)], hash
}

func shardOf(hash uint64) uint8 { return uint8(hash % shards) }

// workerHash returns the hash under which the table stores an activation of a stateless worker. Several such activations share
// one id.
func (t *table) workerHash(a *activation) uint64 { return maphash.Comparable(t.seed, a) }

// find returns the activation of a grain, or nil.
func (t *table) find(id wire.ID) *activation {
	s, hash := t.locate(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.find(hash, id)
}

// remove removes an activation, so that the next call creates a new one.
func (t *table) remove(a *activation) {
	if a.isWorker() {
		t.removeWorker(a)
		return
	}

	s, hash := t.locate(a.id())
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.find(hash, a.id()) == a {
		s.remove(a)
	}
}

// removeWorker is remove for an activation of a stateless worker.
func (t *table) removeWorker(a *activation) {
	s, _ := t.locate(a.id())
	s.mu.Lock()
	defer s.mu.Unlock()

	if hash := t.workerHash(a); s.find(hash, a.id()) == a {
		s.remove(a)
	}

	c := s.pool(a.id())
	c.idle = without(c.idle, a)
	s.dropIfEmpty(a.id(), c)
}

// number returns a number that is unique on this host, for a turn or for a participant state (attempts.go).
func (t *table) number(shard uint8) commit.CallID {
	return t.first + commit.CallID(t.shards[shard].turns.Add(1)*shards) + commit.CallID(shard)
}

// all returns a copy of the list of all activations.
func (t *table) all() []*activation {
	var all []*activation
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		all = append(all, s.list...)
		s.mu.Unlock()
	}

	return all
}

// walkChunkSize is how many activations table.each visits in one step.
const walkChunkSize = 128

// each calls f for the activations, until f returns false. It visits every activation that stays in the table during the whole
// walk. It may or may not visit the others, and may visit some twice. There may be a million, so it copies one chunk at a time,
// and pauses in between. Nothing is locked while f runs.
func (t *table) each(f func(*activation) bool) { t.eachPausing(time.Millisecond, f) }

// eachPausing is each with a given maximum for the pause after a chunk.
func (t *table) eachPausing(maxPause time.Duration, f func(*activation) bool) {
	var buffer [walkChunkSize]*activation
	visited := 0
	since := time.Now()
	for i := range t.shards {
		s := &t.shards[i]

		// Walk from the end, because a removal moves the last activation into the gap.
		for end := math.MaxInt; end > 0; {
			s.mu.Lock()
			end = min(end, len(s.list))
			begin := max(0, end-walkChunkSize)
			n := copy(buffer[:], s.list[begin:end])
			s.mu.Unlock()

			end = begin
			for _, a := range buffer[:n] {
				if !f(a) {
					return
				}
			}

			visited += n
			if visited >= walkChunkSize {
				// While some goroutine is always runnable, Go polls the network only every ten milliseconds. So the walk sleeps
				// for half of the time, and calls find a free processor.
				time.Sleep(min(time.Since(since), maxPause))
				visited = 0
				since = time.Now()
			}
		}
	}
}
