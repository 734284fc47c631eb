package host

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file finds the grains that get the most calls, for the silo's metrics and its dashboard. activation.run counts each
// call in the callCounter of its shard. Host.Hot collects and resets those counters.

const (
	hotWindow  = 3 * time.Second
	exactCalls = 256 // the first calls of a shard in a window are all counted, up to this number
	sampleBits = 3   // after those, one call in eight is counted, with a weight of eight
	hotCalls   = 6   // a grain with fewer calls in a window is not reported, because that may be chance
	hotSamples = 3   // the same bound for a shard that was sampled
)

// HotGrain is a grain that gets many calls.
type HotGrain struct {
	ID    wire.ID
	Calls float64 // estimated calls per second
}

// callCounter finds the grains of a shard that get the most calls, by the algorithm Space-Saving (Metwally, Agrawal and El
// Abbadi, 2005). It keeps each grain that has more than a quarter of the shard's calls.
type callCounter struct {
	sampling atomic.Bool
	mu       sync.Mutex
	calls    int // the calls in this window, up to exactCalls
	counts   [4]callCount
}

type callCount struct {
	id               wire.ID
	count, inherited uint64 // inherited is the part of count that the entry took over from an evicted grain
}

// sampled chooses calls by a hash of their numbers. If it chose every eighth call, grains that are called in rotation would hide
// each other.
func sampled(call commit.CallID) bool {
	x := uint64(call) * 0x9e3779b97f4a7c15
	return (x^x>>32)*0xbf58476d1ce4e5b9>>(64-sampleBits) == 0
}

// count counts a call of a grain. It allocates nothing, and never blocks: a call is not counted if the lock is taken.
func (t *callCounter) count(a *activation, call commit.CallID) {
	weight := uint64(1)
	if t.sampling.Load() {
		weight <<= sampleBits
		if !sampled(call) {
			return
		}
	}

	if t.mu.TryLock() {
		t.add(a.id(), weight)
		t.mu.Unlock()
	}
}

// add counts calls of a grain. A grain that has no entry takes over the one with the lowest count. t.mu is held.
func (t *callCounter) add(id wire.ID, weight uint64) {
	if t.calls < exactCalls {
		t.calls++
		t.sampling.Store(t.calls == exactCalls)
	}

	lowest := &t.counts[0]
	for i := range t.counts {
		c := &t.counts[i]
		if c.id == id {
			c.count += weight
			return
		}

		if c.count < lowest.count {
			lowest = c
		}
	}

	*lowest = callCount{id, lowest.count + weight, lowest.count}
}

// hotGrains is the result of the last window.
type hotGrains struct {
	mu    sync.Mutex // taken before the locks of the callCounters
	since time.Time  // when the current window began
	last  []HotGrain
}

// Hot returns the grains that got the most calls, the hottest first. It describes the time between two of its own
// calls that are at least three seconds apart. Callers share the result, and must not change it.
func (h *Host) Hot() []HotGrain {
	h.hot.mu.Lock()
	defer h.hot.mu.Unlock()

	window := time.Since(h.hot.since)
	if window < hotWindow {
		return h.hot.last
	}

	var hottest []HotGrain
	for i := range h.table.shards {
		t := &h.table.shards[i].counter
		t.mu.Lock()
		counts := t.counts
		minCount := uint64(hotCalls)
		if t.sampling.Swap(false) {
			minCount = hotSamples << sampleBits
		}
		t.calls = 0
		t.counts = [len(counts)]callCount{}
		t.mu.Unlock()

		for _, c := range counts {
			if guaranteed := c.count - c.inherited; guaranteed >= minCount {
				hottest = append(hottest, HotGrain{c.id, float64(guaranteed) / window.Seconds()})
			}
		}
	}

	slices.SortStableFunc(hottest, func(a, b HotGrain) int { return cmp.Compare(b.Calls, a.Calls) })
	h.hot.since, h.hot.last = time.Now(), hottest
	return hottest
}
