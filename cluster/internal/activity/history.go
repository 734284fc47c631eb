package activity

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// This file keeps the counts behind the dashboard's plots. It has no timer: the silo takes a sample whenever it checks its
// health.

const (
	period, maxPeriods = 10 * time.Second, 60
	// A latency histogram has two buckets per doubling, from minLatency to about a minute.
	buckets, minLatency = 42, 50 * time.Microsecond
)

// Counts holds the counters of one silo.
type Counts struct {
	Calls   uint64 `json:"calls"` // calls of grains
	Commits uint64 `json:"commits"`
	Aborts  uint64 `json:"aborts"`
}

// Period is what a silo has done in about ten seconds.
type Period struct {
	At      int64   `json:"at"` // its start, in Unix seconds
	Seconds float64 `json:"seconds"`
	Counts
	Failures uint64         `json:"failures"`
	Latency  map[int]uint64 `json:"latency,omitempty"` // requests, by bucket
}

type history struct {
	latency [buckets]atomic.Uint64 // requests by latency bucket, since the last sample; failed covers the same time
	failed  atomic.Uint64

	samplingMu sync.Mutex
	sample     func()
	past       []Period
}

// Count counts a request. It allocates nothing.
func (l *Log) Count(elapsed time.Duration, failed bool) {
	if l == nil {
		return
	}

	bucket := math.Ceil(2 * math.Log2(float64(max(elapsed, minLatency))/float64(minLatency)))
	l.latency[min(int(bucket), buckets-1)].Add(1)
	if failed {
		l.failed.Add(1)
	}
}

// Sampler returns a function that adds the increase of the counters that read returns to the current period. It replaces any
// earlier sampler.
func (l *Log) Sampler(read func() Counts) (sample func()) {
	previous := read()
	previousTime := time.Now()
	sample = func() {
		l.samplingMu.Lock()
		defer l.samplingMu.Unlock()

		counts := read()
		now := time.Now()
		p := l.periodAt(now.Truncate(period).Unix())
		p.Seconds += now.Sub(previousTime).Seconds()
		p.Calls, p.Commits, p.Aborts = p.Calls+counts.Calls-previous.Calls, p.Commits+counts.Commits-previous.Commits, p.Aborts+counts.Aborts-previous.Aborts
		p.Failures += l.failed.Swap(0)

		for i := range l.latency {
			if n := l.latency[i].Swap(0); n > 0 {
				p.Latency[i] += n
			}
		}

		previous = counts
		previousTime = now
	}

	l.samplingMu.Lock()
	defer l.samplingMu.Unlock()

	l.sample = sample
	return sample
}

func (h *history) periodAt(start int64) *Period {
	if n := len(h.past); n == 0 || h.past[n-1].At != start {
		h.past = append(h.past[max(0, n+1-maxPeriods):], Period{At: start, Latency: map[int]uint64{}})
	}
	return &h.past[len(h.past)-1]
}

// periods returns a copy of the history up to now.
func (h *history) periods() []Period {
	h.samplingMu.Lock()
	sample := h.sample
	h.samplingMu.Unlock()

	if sample != nil {
		sample()
	}

	h.samplingMu.Lock()
	defer h.samplingMu.Unlock()

	all := slices.Clone(h.past)
	for i := range all {
		all[i].Latency = maps.Clone(all[i].Latency)
	}

	return all
}

// Point is what all silos have done per second in one period. The percentiles are upper bounds in seconds, and are nil if there
// was no request.
type Point struct {
	At       int64    `json:"at"`
	Calls    float64  `json:"calls"`
	Commits  float64  `json:"commits"`
	Aborts   float64  `json:"aborts"`
	Requests float64  `json:"requests"`
	Failures float64  `json:"failures"`
	P50      *float64 `json:"p50"`
	P99      *float64 `json:"p99"`
}

// Sum adds up the periods of several silos, oldest first. It leaves out the current period until it is long enough to compute a
// rate.
func Sum(periods []Period, now time.Time) []Point {
	byStart := map[int64][]Period{}
	for _, p := range periods {
		if age := now.Sub(time.Unix(p.At, 0)); p.Seconds > 0 && age >= period/5 && age <= maxPeriods*period {
			byStart[p.At] = append(byStart[p.At], p)
		}
	}

	points := []Point{}
	for _, start := range slices.Sorted(maps.Keys(byStart)) {
		sum := Point{At: start}
		var latency [buckets]uint64
		for _, p := range byStart[start] {
			sum.Calls += float64(p.Calls) / p.Seconds
			sum.Commits += float64(p.Commits) / p.Seconds
			sum.Aborts += float64(p.Aborts) / p.Seconds
			sum.Failures += float64(p.Failures) / p.Seconds

			for i := range latency {
				latency[i] += p.Latency[i]
				sum.Requests += float64(p.Latency[i]) / p.Seconds
			}
		}

		sum.P50 = percentile(latency[:], 0.5)
		sum.P99 = percentile(latency[:], 0.99)
		points = append(points, sum)
	}

	return points
}

func percentile(histogram []uint64, quantile float64) *float64 {
	var total, seen uint64
	for _, n := range histogram {
		total += n
	}

	for i, n := range histogram {
		seen += n
		if n > 0 && float64(seen) >= quantile*float64(total) {
			return new(minLatency.Seconds() * math.Exp2(float64(i)/2))
		}
	}

	return nil
}
