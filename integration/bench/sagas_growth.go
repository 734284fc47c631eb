package main

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/errands"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file measures whether children and the queue of a limit cost more for each run when there are ten times as many.

// growth runs each load at the usual size, and at ten times that.
func (b *sagaBench) growth(ctx context.Context) error {
	section := &report.Section{Title: "ten times the runs", Columns: report.Row{"", "runs", "a second", "silos' CPU for each"}}
	b.Sections = append(b.Sections, section)
	for _, load := range []struct {
		name string
		run  func(context.Context, int) error
	}{{"children", b.spawn}, {"waiting runs", b.queue}} {
		var cpu []float64
		for _, n := range []int{b.usualRuns, 10 * b.usualRuns} {
			b.Say("%s: %d", load.name, n)
			began := time.Now()
			seconds, err := b.cpuOf(func() error { return load.run(ctx, n) })
			if err != nil {
				return err
			}
			cpu = append(cpu, seconds)
			section.Rows = append(section.Rows, report.Row{
				load.name, fmt.Sprint(n), fmt.Sprintf("%.0f", float64(n)/time.Since(began).Seconds()), fmt.Sprintf("%.0f µs", 1e6*seconds/float64(n)),
			})
		}
		b.AtMost("ten times the "+load.name+": CPU time ÷ the usual", cpu[1]/cpu[0], 13)
	}
	return nil
}

// cpuOf returns the seconds of CPU time that the silos spend during f.
func (b *sagaBench) cpuOf(f func() error) (float64, error) {
	before, err := b.store.spent()
	if err == nil {
		err = f()
	}
	if err != nil {
		return 0, err
	}
	after, err := b.store.spent()
	return after.cpu - before.cpu, err
}

func (b *sagaBench) spawn(ctx context.Context, n int) error {
	run := errands.Spawning.At(b.store.client, fmt.Sprint(b.runs.Add(1)))
	if err := run.Start(ctx, errands.Brood{Children: n}); err != nil {
		return err
	}
	brood, err := run.Wait(ctx)
	if err == nil && brood.Completed != n {
		err = fmt.Errorf("%d of %d children have completed", brood.Completed, n)
	}
	return err
}

func (b *sagaBench) queue(ctx context.Context, n int) error {
	first := b.runs.Add(int64(n)) - int64(n)
	id := func(i int) string { return fmt.Sprint(first + int64(i)) }
	if err := split(n, func(i int) error { return errands.Queueing.At(b.store.client, id(i)).Start(ctx, errands.Errand{}) }); err != nil {
		return err
	}
	return split(n, func(i int) error {
		e, err := errands.Queueing.At(b.store.client, id(i)).Wait(ctx)
		if err == nil && e.Made != 1 {
			err = fmt.Errorf("a run has made %d steps", e.Made)
		}
		return err
	})
}
