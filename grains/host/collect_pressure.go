package host

import (
	"math"
	"math/bits"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Under memory pressure, the host deactivates grains before their idle time is over. The goroutine of Host.collect calls
// freeMemory every second. freeMemory walks the table to build a histogram of idle times, and again to deactivate the grains that
// have been idle the longest. So it never has to sort a million activations.

// These constants determine when grains are deactivated to free memory, and how many.
const (
	// memoryCheckInterval is how often the host checks for memory pressure.
	memoryCheckInterval = time.Second
	// Memory is short when the live heap exceeds the fraction pressureThreshold of the limit. The host then deactivates enough
	// grains to reach the fraction pressureTarget, assuming that the whole heap belongs to grains. The garbage collector needs
	// the rest of the limit.
	pressureThreshold, pressureTarget = 0.75, 0.65
	// Grains that were called less than minIdle ago always stay, because they would be reactivated immediately.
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

// MemoryShort reports whether the live heap is so large that idle data should be evicted. limit has the same meaning as
// Config.MemoryLimit.
func MemoryShort(limit int64) bool {
	if limit == 0 {
		limit = memoryLimit()
	}

	if limit <= 0 {
		return false
	}

	live, _ := liveHeap()
	return float64(live) > pressureThreshold*float64(limit)
}

// freeMemory deactivates the grains that have been idle the longest, if memory is short. It does so once for each cycle of the
// garbage collector, because only the next cycle shows how much memory was freed.
func (h *Host) freeMemory(live, cycle uint64) {
	limit := float64(h.MemoryLimit)
	if float64(live) <= pressureThreshold*limit || cycle == h.freedAtCycle {
		return
	}

	h.freedAtCycle = cycle
	var idle idleHistogram
	now := h.now()
	h.table.each(func(a *activation) bool {
		idle.add(h.collectableFor(a, now))
		return !h.draining.Load()
	})

	share := min(max(1-pressureTarget*limit/float64(live), 1./16), 1./2)
	maxGrains := int(math.Ceil(share * float64(idle.total)))
	boundaryBucket := idle.bucketOfNthOldest(maxGrains)
	ended := 0

	// First take the grains in older buckets, and then as many from the boundary bucket as are still needed.
	for _, minBucket := range []int{boundaryBucket + 1, boundaryBucket} {
		h.table.each(func(a *activation) bool {
			if ended < maxGrains && idleBucket(h.collectableFor(a, now)) >= minBucket && h.deactivateIfIdle(a, now, string(wire.DeactivatedMemoryPressure)) {
				ended++
				h.counts.memoryPressure.Add(1)
			}
			return ended < maxGrains && !h.draining.Load()
		})
	}

	h.Logger.Warn("memory is short: deactivating the grains that have been idle the longest",
		"grains", ended, "of", idle.total, "alive", live, "limit", h.MemoryLimit)
}

// idleHistogram counts idle times in buckets, each an eighth of a power of two wide.
type idleHistogram struct {
	count [512]int
	total int
}

// idleBucket returns the bucket of an idle time, or -1 if it is too short to count.
func idleBucket(idle time.Duration) int {
	if idle < minIdle {
		return -1
	}

	v := uint64(idle) >> 20 // about milliseconds
	e := bits.Len64(v) - 4  // v is 953 or more
	return e*8 + int(v>>e)&7
}

func (c *idleHistogram) add(idle time.Duration) {
	if i := idleBucket(idle); i >= 0 {
		c.count[i]++
		c.total++
	}
}

// bucketOfNthOldest returns the bucket that contains the n-th longest idle time.
func (c *idleHistogram) bucketOfNthOldest(n int) int {
	for i := len(c.count) - 1; i > 0; i-- {
		n -= c.count[i]
		if n <= 0 {
			return i
		}
	}

	return 0
}
