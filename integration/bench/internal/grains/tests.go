package grains

import (
	"context"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the parts tests and postgres. Both run go test in another directory, and report the figures that those tests
// give.

// roundTrip returns the seconds in which a value goes to another goroutine and back.
func roundTrip() float64 {
	const n = 500_000
	there, back := make(chan int), make(chan int)
	defer close(there)

	go func() {
		for v := range there {
			back <- v
		}
	}()

	began := time.Now()
	for i := range n {
		there <- i
		<-back
	}

	return time.Since(began).Seconds() / n
}

// tests measures what an application's tests take. They wait for no disk, network or clock, so their unit is a bare round trip
// over channels.
func (r run) tests(ctx context.Context) error {
	start, err := r.GoTest(ctx, "grains/graintest", "-run", "^TestStartOfThreeSilos$")
	if err != nil {
		return err
	}

	r.Figure("three silos start under synctest, ms of real time", 1000*start["seconds"])
	r.AtMost("that start ÷ 1,000 round trips over channels", start["seconds"]/(1e3*roundTrip()), 40)
	var took, bare []float64
	for range r.rounds {
		bank, err := r.GoTest(ctx, "samples/bank", "-seeds", "10")
		if err != nil {
			return err
		}
		took, bare = append(took, bank["elapsed"]), append(bare, 1e6*roundTrip())
	}

	ratio := stats.Ratio(took, bare)
	r.Figure("the bank's tests with ten fault schedules, s", stats.Median(took))
	r.AtMost("those tests ÷ a million round trips over channels", ratio, 20)
	r.Say("tests: measured")

	return nil
}

// postgres measures saves in PostgreSQL, whose client is in a module of its own.
func (r run) postgres(ctx context.Context) error {
	f, err := r.GoTest(ctx, "grains/state/postgres", "-run", "^TestSavesBesideUpdates$", "-rounds", strconv.Itoa(r.rounds), "-round", r.round.String())
	if err != nil {
		return err
	}

	const name = "in PostgreSQL, beside an UPDATE"
	r.Sections = append(r.Sections, &report.Section{
		Title: "saves in PostgreSQL", Columns: saveColumns,
		Rows: []report.Row{{name, report.Number(f["saves"]), seconds(f["saves-p99"]), report.Number(f["bare"]), seconds(f["bare-p99"])}},
	})

	r.AtLeast("saves "+name, f["ratio"], 0.7)
	r.Say("saves %s: measured", name)
	return nil
}
