package gateway

import (
	"math"
	"runtime/metrics"
	"time"
)

// busyDelay is how long goroutines wait for a processor, on average, when the silo counts as busy.
const busyDelay = 500 * time.Microsecond

// scheduler tells from the runtime's figures whether the processors keep up. It is for one goroutine at a time.
type scheduler struct {
	sample [1]metrics.Sample
	count  uint64  // of all waits so far
	sum    float64 // their seconds
}

// busy answers for the time since the last call.
func (s *scheduler) busy() bool {
	s.sample[0].Name = "/sched/latencies:seconds"
	metrics.Read(s.sample[:])
	if s.sample[0].Value.Kind() != metrics.KindFloat64Histogram {
		return false
	}

	waits := s.sample[0].Value.Float64Histogram()
	count := s.count
	sum := s.sum
	s.count = 0
	s.sum = 0
	for i, n := range waits.Counts {
		s.count += n
		s.sum += float64(n) * math.Max(waits.Buckets[i], 0) // the first bucket begins at minus infinity
	}

	return s.sum-sum > float64(s.count-count)*busyDelay.Seconds()
}
