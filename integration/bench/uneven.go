package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/uneven"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the parts uneven and uneven-simulated of bench calls. They check that silos with BalanceEvery move slots
// until the busiest silo has at most 1.2 times the calls that it must have in any placement. Package uneven makes the calls,
// and this file reports the results.

// unevenSimulated runs each load in the simulator with many seeds. The worst seed must meet the bars.
func (b *bench) unevenSimulated(ctx context.Context) error {
	seeds := 20
	if b.Short {
		seeds = 1
	}

	method := fmt.Sprintf("%d rounds of %d calls, with lost and doubled messages.", uneven.Rounds, uneven.RoundCalls)
	return b.unevenLoads("simulated", method, uneven.Loads, seeds, func(l uneven.Load, seed uint64) (uneven.Result, error) {
		return uneven.Simulate(l, seed), ctx.Err()
	})
}

// uneven runs each load on real silos, with the same bars. Then it measures what it costs a silo to count calls by slot.
func (b *bench) uneven(ctx context.Context) error {
	calls := 800_000
	loads := uneven.Loads
	if b.Short {
		calls = 300_000
		loads = loads[1:2]
	}

	method := fmt.Sprintf("One process, a network in memory, BalanceEvery %v. %d calls, of which the last fifth is counted.", uneven.Every, calls)
	err := b.unevenLoads("real", method, loads, 1, func(l uneven.Load, _ uint64) (uneven.Result, error) { return uneven.Run(ctx, l, calls) })
	return errors.Join(err, b.counting(ctx))
}

func (b *bench) unevenLoads(how, method string, loads []uneven.Load, runs int, run func(uneven.Load, uint64) (uneven.Result, error)) error {
	s := &report.Section{
		Title:   fmt.Sprintf("uneven load on %d %s silos: calls of the busiest / a lower bound for the best placement", uneven.Silos, how),
		Columns: report.Row{"", "runs", "before, median", "before, worst", "after, median", "after, worst", "most slots moved"},
		Notes:   []string{method, "Before is the placement without BalanceEvery. The goal is 1.05."},
	}

	b.Sections = append(b.Sections, s)
	for _, l := range loads {
		title := fmt.Sprintf("uneven, %s, %s", how, l.Name)
		b.Say("%s", title)
		var before, after []float64
		var moved, hotMoved int
		for seed := range uint64(runs) {
			one, err := run(l, seed+1)
			if err != nil {
				return fmt.Errorf("%s: %w", l.Name, err)
			}

			before = append(before, one.Before)
			after = append(after, one.After)
			moved = max(moved, one.Moved)
			hotMoved = max(hotMoved, one.HotMoved)
		}

		s.Rows = append(s.Rows, report.Row{
			l.Name, runs, report.Number(stats.Median(before)), report.Number(slices.Max(before)),
			report.Number(stats.Median(after)), report.Number(slices.Max(after)), moved,
		})

		b.AtMost(title+": busiest / best possible", slices.Max(after), 1.2)
		if l.Still {
			b.AtMost(title+": slots moved", float64(moved), 0)
		}
		if l.Hot {
			b.AtMost(title+": moves of the hottest grain", float64(hotMoved), 0)
		}
	}

	return nil
}

// counting compares local calls at a silo that counts them by slot with those at one that does not.
func (b *bench) counting(ctx context.Context) (err error) {
	var rivals []*rival
	defer func() { err = errors.Join(err, stopAll(rivals)) }()

	for _, every := range []time.Duration{0, uneven.Every} {
		s, err := silo.Start(ctx, silo.Config{Grains: shop.Grains(), Logger: rig.Quiet, BalanceEvery: every})
		if err != nil {
			return err
		}

		rivals = append(rivals, &rival{
			name: fmt.Sprint("BalanceEvery ", every),
			calls: func(ctx context.Context, caller, n int) error {
				return shop.GetDriver(s, targetName(caller)).Run(ctx, targetName(caller), int64(n))
			},
			stop: func() error { return s.Stop(context.WithoutCancel(ctx)) },
		})
	}

	for _, callers := range localCallers {
		all, err := b.rounds(ctx, "counting", rivals, 3*b.plan.localRounds, callers, localBatch, b.plan.local/2)
		if err != nil {
			return err
		}
		b.AtMost(fmt.Sprintf("local call with BalanceEvery, callers %d: time / that without", callers), ratio(all[1], all[0], callTime), 1.05)
	}

	return nil
}
