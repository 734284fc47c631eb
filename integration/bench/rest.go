package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// bench idle reports how often idle silos wake, beside those of release 811117a. It checks that recovery from a crash takes
// no longer than in that release.
//
// A turn starts three silo processes, counts their context switches while nobody calls them, and then kills one. A pair is
// a turn of this build and one of baseRelease. Each side goes first in every other pair.
//
// An outage depends on chance: on the age of the lease, and on the timers of an election. So it counts as longer only if
// the ratio is more than two standard errors above 1.
const (
	restAfter = 3 * time.Second // since the last call, before the count begins
	restTime  = 5 * time.Second
)

// rested is what a turn has measured.
type rested struct {
	switches, cpu float64 // of all silos, in a second; cpu in seconds
	outage        float64 // in nanoseconds
}

var restBenchmark = report.Benchmark{
	Name: "bench idle", Results: "idle.json",
	About: "Measures three idle silos, and the outage when one is killed, beside " + baseRelease + "; five minutes. It requires Linux.",
	Parts: func(r *report.Run) []report.Part { return []report.Part{{Measure: newBench(r).rest}} },
}

func (b *bench) rest(ctx context.Context) error {
	if err := b.buildRelease(ctx); err != nil {
		return err
	}

	sides := [2]struct {
		name                   string
		launch                 rig.Launch
		switches, cpu, outages []float64
	}{
		{name: "this build", launch: plainSilo},
		{name: baseRelease, launch: b.releasedSilo()},
	}

	own, earlier := &sides[0], &sides[1]
	victims := []victim{leadsMembership, leadsLedger, leadsNothing}
	var longer []float64
	for pair := range report.Plan(b.Run, 9, 3) {
		for _, i := range []int{pair % 2, 1 - pair%2} {
			side := &sides[i]
			s, err := openStoreOf(ctx, b.Results, silos, side.launch)
			if err != nil {
				return fmt.Errorf("%s: %w", side.name, err)
			}

			got, err := s.rest(ctx, victims[pair%len(victims)])
			s.discard()
			if err != nil {
				return fmt.Errorf("%s: %w", side.name, err)
			}

			b.Say("%s: %.0f context switches a second, an outage of %s", side.name, got.switches, report.Nanos(got.outage))
			side.switches, side.cpu, side.outages = append(side.switches, got.switches), append(side.cpu, got.cpu), append(side.outages, got.outage)
		}

		longer = append(longer, own.outages[pair]/earlier.outages[pair])
	}

	s := &report.Section{
		Title: "three idle silo processes", Columns: report.Row{"", "context switches a second", "of a core", "outage"},
		Notes: []string{"An outage lasts from SIGKILL until a block has committed at each of 64 grains. The victims take turns: " +
			"the leader of each log, and a follower."},
	}

	b.Sections = append(b.Sections, s)
	for _, side := range sides {
		s.Rows = append(s.Rows, report.Row{
			side.name,
			report.Number(stats.Median(side.switches)),
			report.Percent(stats.Median(side.cpu)),
			report.Nanos(stats.Median(side.outages)),
		})
	}

	b.Figure("context switches of three idle silos ÷ "+baseRelease+" (goal: 0.4)", stats.Median(own.switches)/stats.Median(earlier.switches))
	b.Figure("outage ÷ "+baseRelease, stats.GeometricMean(longer, 0))
	b.AtMost("the same, less two standard errors", stats.GeometricMean(longer, -2), 1)

	return nil
}

// rest makes one turn. The cluster is of no use afterwards.
func (s *store) rest(ctx context.Context, is victim) (got rested, err error) {
	i, err := s.choose(ctx, is)
	if err != nil {
		return got, err
	}

	backoff.Sleep(ctx, restAfter)
	before, err := s.spent()
	if err != nil {
		return got, err
	}

	began := time.Now()
	backoff.Sleep(ctx, restTime)
	after, err := s.spent()
	if err != nil {
		return got, err
	}

	seconds := time.Since(began).Seconds()
	got.switches = (after.switches - before.switches) / seconds
	got.cpu = (after.cpu - before.cpu) / seconds

	backoff.Sleep(ctx, rand.N(time.Second)) // else each lease has the same age at the kill
	began = time.Now()
	s.Silos[i].Kill()
	err = s.depositInAll(ctx)
	got.outage = float64(time.Since(began))

	return got, err
}

// spent sums the context switches and the processor time of the silos, since their start.
func (s *store) spent() (sum rested, _ error) {
	for _, p := range s.Silos {
		switches, counted := p.Switches()
		cpu, timed := p.CPU()
		if !counted || !timed {
			return sum, errors.New("the context switches of a silo cannot be read: that requires Linux")
		}

		sum.switches, sum.cpu = sum.switches+float64(switches), sum.cpu+cpu.Seconds()
	}

	return sum, nil
}
