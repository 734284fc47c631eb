package main

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/errands"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
	"github.com/martinelli-go/martinelli/txn"
)

// bench workflows compares the CPU time of children and of limited calls with that of plain runs, on one silo process. It also
// checks that the cost grows no faster than the load.
var workflowsBenchmark = report.Benchmark{
	Name: "bench workflows", Results: "workflows.json",
	About: "Measures the CPU time of children, limited calls and bursts on one silo; two minutes. It requires Linux.",
	Parts: func(r *report.Run) []report.Part {
		b := &workflowBench{Run: r, rounds: report.Plan(r, 3, 1), burst: report.Plan(r, 1000, 200)}

		return []report.Part{
			{Measure: b.open},
			{Name: "children", Measure: b.children},
			{Name: "concurrency", Measure: b.concurrency},
			{Name: "rate", Measure: b.rate}, // It comes last, because its queues stay.
		}
	},
}

const (
	// A measurement includes the work that a load leaves behind. It ends when the silo has been 90 % idle for settleTime.
	settleTime = 500 * time.Millisecond
	// pollInterval is how often the client asks whether runs have finished. A Wait for each run would add to its cost.
	pollInterval = 50 * time.Millisecond
	// mostGrowth is how many times the CPU time ten times the load may cost.
	mostGrowth = 13
)

type workflowBench struct {
	*report.Run
	rounds int
	burst  int // the usual number of starts
	store  *store
	costs  *report.Section
	lastID int
}

// workflowLoad is a load that makes a number of runs.
type workflowLoad struct {
	name string
	runs int
	run  func(context.Context) error
}

func (b *workflowBench) open(ctx context.Context) (err error) {
	b.store, err = openErrands(ctx, b.Results, 1, rig.Role(roleErrands, ""))
	if err != nil {
		return err
	}
	b.Cleanup(b.store.discard)

	b.costs = &report.Section{Title: "one silo", Columns: report.Row{"", "runs", "CPU time per run"}}
	b.Sections = append(b.Sections, b.costs)

	return nil
}

func (b *workflowBench) children(ctx context.Context) error {
	children := max(2*b.burst, 1000)
	costs, err := b.measure(ctx, b.rounds,
		b.starting("plain run", errands.Calling, children),
		b.spawning("child, 100 at once", errands.Spawning, children/100, 100),
		b.spawning("child, 1,000 at once", errands.SpawningMany, children/1000, 1000),
		b.spawning("child, one parent, 100 at once", errands.Spawning, 1, children),
		b.spawning("child, one parent, 100 at once", errands.Spawning, 1, 10*children))
	if err != nil {
		return err
	}

	b.AtMost("a child: CPU time ÷ a plain run's", stats.Ratio(costs[1], costs[0]), 3)
	b.AtMost("ten times the children at once: CPU time ÷ the usual", 10*stats.Ratio(costs[2], costs[1]), mostGrowth)

	// These parents start children while they collect others.
	b.AtMost("a child that waits for room: CPU time ÷ a plain run's", stats.Ratio(costs[3], costs[0]), 3)
	b.AtMost("ten times the children of a parent: CPU time ÷ the usual", 10*stats.Ratio(costs[4], costs[3]), mostGrowth)

	return nil
}

func (b *workflowBench) concurrency(ctx context.Context) error {
	costs, err := b.measure(ctx, b.rounds,
		b.starting("plain run", errands.Calling, 2*b.burst),
		b.starting("concurrency-limited call", errands.Queueing, b.burst),
		b.starting("concurrency-limited call", errands.Queueing, 10*b.burst))
	if err != nil {
		return err
	}

	b.AtMost("a concurrency-limited call: CPU time ÷ a plain run's", stats.Ratio(costs[1], costs[0]), 6)
	b.AtMost("ten times the burst at a concurrency limit: CPU time ÷ the usual", 10*stats.Ratio(costs[2], costs[1]), mostGrowth)

	return nil
}

// rate starts two bursts with different keys. Each is measured until its last run waits in the queue.
func (b *workflowBench) rate(ctx context.Context) error {
	var used float64 // the share of the rate, during the last burst

	queueing := func(runs int) workflowLoad {
		return workflowLoad{"joining the queue of a rate limit", runs, func(ctx context.Context) (err error) {
			used, err = b.throttle(ctx, runs)
			return err
		}}
	}
	costs, err := b.measure(ctx, 1, queueing(b.burst), queueing(10*b.burst))
	if err != nil {
		return err
	}

	b.AtMost("ten times the burst at a rate limit: CPU time ÷ the usual", 10*stats.Ratio(costs[1], costs[0]), mostGrowth)
	b.AtLeast("calls during that burst ÷ those that the rate allows", used, 0.8)

	return nil
}

// measure lets loads take turns. For each load, it returns the seconds of CPU time per run in each round.
func (b *workflowBench) measure(ctx context.Context, rounds int, loads ...workflowLoad) ([][]float64, error) {
	costs := make([][]float64, len(loads))
	for round := range rounds {
		for i, load := range loads {
			b.Say("%s, runs: %d, round %d of %d", load.name, load.runs, round+1, rounds)
			seconds, err := b.cpuOf(ctx, load)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", load.name, err)
			}
			costs[i] = append(costs[i], seconds/float64(load.runs))
		}
	}

	for i, load := range loads {
		b.costs.Rows = append(b.costs.Rows, report.Row{load.name, fmt.Sprint(load.runs), fmt.Sprintf("%.0f µs", 1e6*stats.Median(costs[i]))})
	}

	return costs, nil
}

// cpuOf returns the seconds of CPU time that the silo spends on a load.
func (b *workflowBench) cpuOf(ctx context.Context, load workflowLoad) (float64, error) {
	before, err := b.store.spent()
	if err != nil {
		return 0, err
	}

	if err := load.run(ctx); err != nil {
		return 0, err
	}

	for last := before; backoff.Sleep(ctx, settleTime); {
		after, err := b.store.spent()
		if err != nil || after.cpu-last.cpu < settleTime.Seconds()/10 {
			return after.cpu - before.cpu, err
		}
		last = after
	}

	return 0, context.Cause(ctx)
}

// spawning is the load of parents that run one after the other.
func (b *workflowBench) spawning(name string, saga txn.SagaOf[errands.Brood], parents, children int) workflowLoad {
	return workflowLoad{name, parents * children, func(ctx context.Context) error {
		for range parents {
			b.lastID++
			run := saga.At(b.store.client, fmt.Sprint(b.lastID))
			if err := run.Start(ctx, errands.Brood{Children: children}); err != nil {
				return err
			}

			brood, err := run.Wait(ctx)
			if err != nil {
				return err
			}
			if brood.Completed != children {
				return fmt.Errorf("%d of %d children have completed", brood.Completed, children)
			}
		}

		return nil
	}}
}

// starting is the load of a burst of starts. It lasts until all runs have finished.
func (b *workflowBench) starting(name string, saga txn.SagaOf[errands.Errand], runs int) workflowLoad {
	return workflowLoad{name, runs, func(ctx context.Context) error {
		started, err := b.start(ctx, saga, runs, errands.Errand{})
		if err != nil {
			return err
		}

		if _, err := started[runs-1].Wait(ctx); err != nil {
			return err
		}

		return poll(ctx, func() (bool, error) {
			page, err := saga.List(ctx, b.store.client, txn.Unfinished, "", 1)
			return page.Total == 0, err
		})
	}}
}

// throttle starts a burst against a rate limit, and returns which share of the rate was used until the last run was queued.
func (b *workflowBench) throttle(ctx context.Context, runs int) (used float64, _ error) {
	began := time.Now()
	started, err := b.start(ctx, errands.Throttled, runs, errands.Errand{Accounts: []int64{int64(runs)}})
	if err != nil {
		return 0, err
	}

	err = poll(ctx, func() (bool, error) {
		status, err := started[runs-1].Status(ctx)
		return status.Queued || status.Phase == txn.Completed, err
	})
	if err != nil {
		return 0, err
	}
	allowed := errands.Rate * time.Since(began).Seconds()

	page, err := errands.Throttled.List(ctx, b.store.client, txn.Finished, "", 1000)
	calls := 0
	for _, status := range page.Runs {
		if status.Started.After(began) {
			calls++
		}
	}

	return float64(calls) / allowed, err
}

func (b *workflowBench) start(ctx context.Context, saga txn.SagaOf[errands.Errand], runs int, data errands.Errand) ([]txn.Run[errands.Errand], error) {
	started := make([]txn.Run[errands.Errand], runs)
	for i := range started {
		b.lastID++
		started[i] = saga.At(b.store.client, fmt.Sprint(b.lastID))
	}

	return started, split(runs, func(i int) error { return started[i].Start(ctx, data) })
}

// poll calls isDone until it returns true or an error.
func poll(ctx context.Context, isDone func() (bool, error)) error {
	for backoff.Sleep(ctx, pollInterval) {
		if done, err := isDone(); done || err != nil {
			return err
		}
	}

	return context.Cause(ctx)
}
