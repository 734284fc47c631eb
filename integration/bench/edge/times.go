package main

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func sleep(ctx context.Context, d time.Duration) error { return backoff.Wait(ctx, d) }

// latencies are the medians and the 99th percentiles of rounds, in nanoseconds.
type latencies struct {
	medians, p99s []float64
	slowest       float64 // of all rounds
}

// add adds a round of at least one time.
func (l *latencies) add(times []float64) {
	l.medians = append(l.medians, report.Median(times)) // which sorts them
	l.p99s = append(l.p99s, times[int(math.Ceil(0.99*float64(len(times))))-1])
	l.slowest = max(l.slowest, times[len(times)-1])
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

func (l *latencies) median() float64 { return report.Median(slices.Clone(l.medians)) }
func (l *latencies) p99() float64    { return report.Median(slices.Clone(l.p99s)) }

// p99Over is the median of the rounds' ratios.
func (l *latencies) p99Over(other *latencies) float64 { return medianRatio(l.p99s, other.p99s) }

func medianRatio(rounds, others []float64) float64 {
	var ratios []float64
	for i, one := range rounds {
		ratios = append(ratios, one/others[i])
	}
	return report.Median(ratios)
}

var latencyColumns = report.Row{"", "median", "p99", "p99 of the worst round", "slowest"}

func (l *latencies) row(name string) report.Row {
	return report.Row{name, report.Nanos(l.median()), report.Nanos(l.p99()), report.Nanos(slices.Max(l.p99s)), report.Nanos(l.slowest)}
}
