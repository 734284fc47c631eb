package edge

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// The parts collect their timings in latencies. A reported median or p99 is the median of that figure over the rounds.

// latencies are the medians and the 99th percentiles of rounds, in nanoseconds.
type latencies struct {
	medians, p99s []float64
	slowest       float64 // of all rounds
}

// add adds a round of at least one time.
func (l *latencies) add(times []float64) {
	l.medians = append(l.medians, stats.Median(times))
	l.p99s = append(l.p99s, stats.NearestRank(times, 0.99))
	l.slowest = max(l.slowest, slices.Max(times))
}

// time adds a round of n calls of f. Each time includes one reading of the clock.
func (l *latencies) time(n int, f func(i int) error) error {
	times := make([]float64, n)
	for i := range times {
		began := time.Now()
		if err := f(i); err != nil {
			return err
		}
		times[i] = float64(time.Since(began))
	}

	l.add(times)
	return nil
}

func (l *latencies) median() float64 { return stats.Median(l.medians) }
func (l *latencies) p99() float64    { return stats.Median(l.p99s) }

// p99Over is the median of the rounds' ratios.
func (l *latencies) p99Over(other *latencies) float64 { return stats.Ratio(l.p99s, other.p99s) }

var latencyColumns = report.Row{"", "median", "p99", "p99 of the worst round", "slowest"}

func (l *latencies) row(name string) report.Row {
	return report.Row{name, report.Nanos(l.median()), report.Nanos(l.p99()), report.Nanos(slices.Max(l.p99s)), report.Nanos(l.slowest)}
}
