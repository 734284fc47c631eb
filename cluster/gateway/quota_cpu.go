package gateway

import (
	"math"
	"runtime/metrics"
	"time"
)

// busyDelay is the average scheduling latency of goroutines above which the silo counts as busy.
const busyDelay = 500 * time.Microsecond

// cpuMonitor uses the Go runtime's scheduling latencies to detect whether the CPUs keep up. It is not safe for concurrent use.
type cpuMonitor struct {
	sample [1]metrics.Sample
	count  uint64  // the number of waits so far
	sum    float64 // their total duration, in seconds
}

// busy reports whether the average latency since the last call exceeded busyDelay.
func (s *cpuMonitor) busy() bool {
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
