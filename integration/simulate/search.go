package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// findings sums up the seeds of a search.
type findings struct {
	seeds    int
	cpu      time.Duration
	counts   map[string]int
	points   *pointCoverage
	failures []finished // without their histories
}

// search does the runs of an agenda, until endsAt accepts a failure. If ctx ends, it returns what it has found so far.
func (r *runner) search(ctx context.Context, o options, endsAt func(finished) bool) (*findings, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	runs := &agenda{options: o, coverage: newPointCoverage()}
	var next atomic.Uint64
	var workers sync.WaitGroup
	began := time.Now()
	results := make(chan finished)
	errs := make([]error, o.jobs)
	isDue := func(i uint64) bool { return time.Since(began) < o.duration || o.duration == 0 && i < uint64(o.seeds) }
	for job := range o.jobs {
		workers.Go(func() {
			for i := next.Add(1) - 1; isDue(i); i = next.Add(1) - 1 {
				f, err := r.run(ctx, runs.next())
				if ctx.Err() != nil {
					return
				}

				runs.coverage.add(f)
				if err == nil && f.failed() {
					err = r.announce(f, "")
				}

				errs[job] = err
				if err != nil || f.failed() && endsAt(f) {
					cancel()
				}

				results <- f
			}
		})
	}

	go func() {
		workers.Wait()
		close(results)
	}()

	found := collect(results)
	found.points = runs.coverage
	return found, errors.Join(errs...)
}

// collect sums up results until the channel is closed, and prints the progress.
func collect(results <-chan finished) *findings {
	sum := &findings{counts: map[string]int{}}
	reported := time.Now()
	for f := range results {
		sum.seeds++
		sum.cpu += f.cpu

		for what, n := range f.Counts {
			sum.counts[what] += n
		}

		if f.failed() {
			f.history = nil
			sum.failures = append(sum.failures, f)
		}

		if time.Since(reported) > 15*time.Second {
			progress("%d seeds done, %d failed, %.1f CPU minutes", sum.seeds, len(sum.failures), sum.cpu.Minutes())
			reported = time.Now()
		}
	}

	return sum
}

func (r *runner) searchAndReport(ctx context.Context, o options, results *report.Report) error {
	points, err := pointsOfEngine(o.run.Engine)
	if err != nil {
		return err
	}

	progress("searching from seed %d", o.from)
	found, err := r.search(ctx, o, func(finished) bool { return !o.keepGoing })
	if err != nil || found.seeds == 0 {
		return cmp.Or(err, errors.New("no seed has run"))
	}

	reportCounts(found.counts, results)
	found.points.report(points, results)
	if o.cover {
		if err := r.reportCoverage(results); err != nil {
			return err
		}
	}

	if len(found.failures) > 0 {
		if o.shrink && !o.keepGoing {
			found.failures[0], err = r.shrinkAndAnnounce(ctx, found.failures[0])
		}

		failures := results.Section("failures", report.Row{"checker", "replay"})
		for _, f := range found.failures {
			failures.Rows = append(failures.Rows, report.Row{f.Checker, r.command(f)})
		}
	}

	results.Figure("seeds", float64(found.seeds))
	results.Figure("CPU minutes", found.cpu.Minutes())
	results.Figure("seeds per CPU minute", float64(found.seeds)/found.cpu.Minutes())
	results.Exactly("seeds that fail", len(found.failures), 0)

	return err
}

// reportCounts shows what the seeds have reached. An operation that never succeeds or never fails needs other draws.
func reportCounts(counts map[string]int, results *report.Report) {
	operations := results.Section("operations", report.Row{"kind", "succeeded", "failed", "unknown"})
	events := results.Section("faults and rare states", report.Row{"event", "count"})
	previous := ""
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		kind, _, isOperation := strings.Cut(what, plan.OutcomeSeparator)
		if !isOperation {
			events.Rows = append(events.Rows, report.Row{what, counts[what]})
		} else if prefix := kind + plan.OutcomeSeparator; kind != previous {
			operations.Rows = append(operations.Rows, report.Row{kind, counts[prefix+"succeeded"], counts[prefix+"failed"], counts[prefix+"unknown"]})
		}

		previous = kind
	}
}
