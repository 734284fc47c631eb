package host

import (
	"math"
	"math/bits"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// If memory is short, the host deactivates grains before their idle time is over. The goroutine of Host.collect calls
// freeMemory each second. That walks the table to build a histogram of idle times, and again to end the oldest grains. So it
// never has to sort a million activations.

// These constants say when grains are deactivated for memory, and how many.
const (
	// memoryEvery is how often the host asks whether memory is short.
	memoryEvery = time.Second
	// Memory is short when the live heap is above shortAbove of the limit. Then so many grains go that relievedAt would
	// be reached if all of the heap were theirs. The garbage collector needs the rest.
	shortAbove, relievedAt = 0.75, 0.65
	// Grains that were called less than minIdle ago always stay: they would be back at once.
	minIdle = time.Second
)

// memoryLimit returns the limit from GOMEMLIMIT or debug.SetMemoryLimit, or 0 if there is none.
func memoryLimit() int64 {
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		return limit
	}
	return 0
}

// liveHeap returns how many bytes the last cycle of the garbage collector has left on the heap, and the number of that
// cycle.
func liveHeap() (live, cycle uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64(), samples[1].Value.Uint64()
}

// MemoryShort says whether so much is alive on the heap that what is idle should leave it. The limit is as
// Config.MemoryLimit.
func MemoryShort(limit int64) bool {
	if limit == 0 {
		limit = memoryLimit()
	}

	if limit <= 0 {
		return false
	}

	live, _ := liveHeap()
	return float64(live) > shortAbove*float64(limit)
}

// freeMemory deactivates the grains that have been idle the longest, if memory is short. It does so once for each cycle of
// the garbage collector, because only the next cycle shows how much that has freed.
func (h *Host) freeMemory(live, cycle uint64) {
	limit := float64(h.MemoryLimit)
	if float64(live) <= shortAbove*limit || cycle == h.freedAtCycle {
		return
	}

	h.freedAtCycle = cycle
	var idle ages
	now := h.now()
	h.table.each(func(a *activation) bool {
		idle.add(h.collectableFor(a, now))
		return !h.draining.Load()
	})

	share := min(max(1-relievedAt*limit/float64(live), 1./16), 1./2)
	most := int(math.Ceil(share * float64(idle.all)))
	oldest := idle.oldest(most)
	ended := 0

	// First those that are older for sure, then as many of about the same age as are missing.
	for _, least := range []int{oldest + 1, oldest} {
		h.table.each(func(a *activation) bool {
			if ended < most && age(h.collectableFor(a, now)) >= least && h.retire(a, now, string(wire.DeactivatedMemoryPressure)) {
				ended++
				h.counts.memory.Add(1)
			}
			return ended < most && !h.draining.Load()
		})
	}

	h.Logger.Warn("memory is short: grains that nobody has called for long are deactivated",
		"grains", ended, "of", idle.all, "alive", live, "limit", h.MemoryLimit)
}

// ages counts idle times by classes, each an eighth of a power of two wide.
type ages struct {
	count [512]int
	all   int
}

// age returns the class of an idle time, or -1 if it is too short to count.
func age(idle time.Duration) int {
	if idle < minIdle {
		return -1
	}

	v := uint64(idle) >> 20 // about milliseconds
	e := bits.Len64(v) - 4  // v is 953 or more
	return e*8 + int(v>>e)&7
}

func (c *ages) add(idle time.Duration) {
	if i := age(idle); i >= 0 {
		c.count[i]++
		c.all++
	}
}

// oldest is the class in which the n-th oldest is.
func (c *ages) oldest(n int) int {
	for i := len(c.count) - 1; i > 0; i-- {
		n -= c.count[i]
		if n <= 0 {
			return i
		}
	}

	return 0
}
