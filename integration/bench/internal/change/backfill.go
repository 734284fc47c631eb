// Package change measures what it costs to change an application that has data.
package change

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
	"github.com/martinelli-go/martinelli/integration/suites/backfill"
)

// The method. Three silos run in this process, with their logs on disk. Two have the build with the migration. Half of the
// states are a txn.State and half a grains.State, and all are written in the old version. Callers keep changing a thousand
// grains. The time runs from when the third silo serves with the new build until siloctl's question is answered with done.
// Then every value in a backup is compared. A third backfill, of the larger size, loses a silo for good in the middle of the
// grains.State.
const (
	backfillRatio                 = 13
	backfillCallers, backfillBusy = 4, 1000
	backfillPause                 = 5 * time.Millisecond // of a caller
	backfillCalm                  = 3 * time.Second      // for which calls are timed without a backfill
)

// Benchmark is bench change.
var Benchmark = report.Benchmark{
	Name: "bench change", Results: "change.json",
	About: "Measures backfills of up to a million states; some minutes, 4 GB.",
	Parts: func(r *report.Run) []report.Part {
		return []report.Part{{Name: "backfill", Measure: func(ctx context.Context) error { return backfills(ctx, r) }}}
	},
}

// backfilled is what one backfill has come to.
type backfilled struct {
	states, right, failed int
	took                  time.Duration
	calm, during          time.Duration // the p99 of calls
}

// backfills measures how the time of a backfill grows, and that one survives a killed silo.
func backfills(ctx context.Context, r *report.Run) error {
	few := report.Plan(r, 100_000, 10_000)
	section := &report.Section{
		Title:   "Backfills on three silos",
		Columns: report.Row{"states", "killed", "time", "states a second", "right afterwards", "p99 of calls", "without a backfill", "failed calls"},
	}

	r.Sections = append(r.Sections, section)
	var all [3]backfilled
	for i, states := range [...]int{few, 10 * few, 10 * few} {
		kill := i == 2
		r.Say("a backfill of %d states, killing a silo: %v", states, kill)
		b, err := runBackfill(ctx, states, kill)
		if err != nil {
			return fmt.Errorf("a backfill of %d states: %w", states, err)
		}

		all[i] = b
		section.Rows = append(section.Rows, report.Row{
			states, kill, report.Nanos(float64(b.took)), report.Number(float64(states) / b.took.Seconds()), b.right,
			report.Nanos(float64(b.during)), report.Nanos(float64(b.calm)), b.failed,
		})

		runtime.GC()
	}

	small := all[0]
	large := all[1]
	killed := all[2]
	r.AtMost(fmt.Sprintf("backfill: time of %d states / time of %d", large.states, small.states), large.took.Seconds()/small.took.Seconds(), backfillRatio)
	r.AtMost("backfill: values that are old, wrong or missing afterwards", float64(small.states-small.right+large.states-large.right), 0)
	r.AtMost("backfill: calls that failed meanwhile", float64(small.failed+large.failed), 0)
	r.Exactly("backfill: values that are right after a silo was killed", killed.right, killed.states)
	r.Figure("backfill: p99 of calls meanwhile / p99 without one (a goal)", large.during.Seconds()/large.calm.Seconds())

	return nil
}

func runBackfill(ctx context.Context, states int, kill bool) (b backfilled, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()

	dir, err := os.MkdirTemp("", "backfill")
	if err != nil {
		return b, err
	}
	defer os.RemoveAll(dir)

	fields := []backfill.Field{backfill.Transactional, backfill.Durable}
	old := backfill.Build{Number: 1, Fields: fields}
	next := backfill.Build{Number: 2, Fields: fields}
	c, err := backfill.Start(ctx, silo.Config{DataDir: dir}, old)
	if err != nil {
		return b, err
	}
	defer c.Stop()

	if err := errors.Join(c.Replace(ctx, 0, next, nil), c.Replace(ctx, 1, next, nil), c.Seed(ctx, states/2), c.Replace(ctx, 2, next, nil)); err != nil {
		return b, err
	}

	began := time.Now()
	load := c.StartLoad(ctx, backfillCallers, backfillBusy, backfillPause, fields...)
	if kill {
		err = killMidway(ctx, c)
	}
	if err == nil {
		_, err = c.Await(ctx, backfill.IsDone)
	}

	b.states, b.took = states, time.Since(began)
	during, failed := load.Take()
	time.Sleep(backfillCalm)
	calm, _ := load.Take()
	b.during, b.calm, b.failed = stats.Quantile(during, 0.99), stats.Quantile(calm, 0.99), len(failed)
	err = errors.Join(append(load.Stop(), err)...)
	if err != nil {
		return b, err
	}

	err = c.Stored(ctx, filepath.Join(dir, "backup"), func(key string, f backfill.Field, value []byte) {
		n, _ := strconv.Atoi(strings.TrimPrefix(key, "purse-"))
		if euros, err := (backfill.Build{Number: 3}).Decode(value); err == nil && euros == load.Amount(n, f) {
			b.right++
		}
	})

	return b, err
}

// killMidway kills a silo when the backfill of the grains.State has begun, and has not finished.
func killMidway(ctx context.Context, c *backfill.Cluster) error {
	all, err := c.Await(ctx, func(m cluster.Migration) bool { return m.Percent > 0 })
	if err == nil && !slices.ContainsFunc(all, func(m cluster.Migration) bool { return !backfill.IsDone(m) }) {
		err = errors.New("it had finished before a silo could be killed")
	}
	if err == nil {
		c.Kill(1)
	}

	return err
}
