package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// bench tunings checks that each mechanism that exists only for speed gains at least 5 %. tunings_loads.go lists them.
//
// A pair is two turns of one load, with a mechanism on and off. Each side goes first in every other pair. The gain is the
// geometric mean of the pairs' ratios of throughput, and a mechanism's bar is about its best load.
//
// Each pass starts new clusters. It leaves out what is three standard errors from its bar already, so the time goes to the
// close cases. What ends within two standard errors of its bar is called undecided.
const (
	baseRelease    = "811117a"
	tuningsTime    = 9 * time.Minute // after it, no further trial begins
	usualTurn      = 150 * time.Millisecond
	pairsAPass     = 6
	mostPasses     = 12
	leastGain      = 1.05
	leastOfRelease = 0.9
)

// trial is one mechanism under one load.
type trial struct {
	of         mechanism
	work       work
	ratios, on []float64 // of each pair: the ratio, and the rate with the mechanism
}

// gain returns the estimate, moved by so many standard errors. It is NaN before the second pair.
func (t *trial) gain(by float64) float64 { return stats.GeometricMean(t.ratios, by) }

func (m mechanism) bar() float64 {
	if m.name == release {
		return leastOfRelease
	}
	return leastGain
}

// settled reports whether further pairs would hardly change the verdict on the mechanism.
func (t *trial) settled(all []*trial) bool {
	if len(t.ratios) == 0 || t.of.apart && len(t.ratios) < 2*pairsAPass { // clusters differ by chance
		return false
	}
	return t.gain(3) < t.of.bar() || slices.ContainsFunc(all, func(o *trial) bool { return o.of.name == t.of.name && o.gain(-3) > t.of.bar() })
}

var tuningsBenchmark = report.Benchmark{
	Name: "bench tunings", Results: "tunings.json",
	About: "Measures each mechanism that exists for speed, on and off; ten minutes at most. It requires -tags faults.",
	Parts: func(r *report.Run) []report.Part {
		parts := []report.Part{{Measure: newBench(r).tunings}}
		for _, m := range mechanisms() {
			parts = append(parts, report.Part{Name: m.name})
		}
		return parts
	},
}

// tunings measures the chosen mechanisms together, pass by pass.
func (b *bench) tunings(ctx context.Context) error {
	var all []*trial
	for _, m := range mechanisms() {
		for _, w := range m.loads {
			if slices.Contains(b.Only, m.name) {
				all = append(all, &trial{of: m, work: w})
			}
		}
	}

	err := tuning.Set("off") // fails in a build without the tag
	if err == nil && slices.Contains(b.Only, release) {
		err = b.buildRelease(ctx)
	}

	if err != nil {
		return err
	}

	end := time.Now().Add(tuningsTime)
	for range report.Plan(b.Run, mostPasses, 1) {
		b.Failures = append(b.Failures, b.pass(ctx, all, report.Plan(b.Run, pairsAPass, 2), end)...)
	}

	b.sumTrials(all)
	return nil
}

// pass adds pairs to the trials that are not settled. Trials share a cluster while they can.
func (b *bench) pass(ctx context.Context, all []*trial, pairs int, end time.Time) (failures []error) {
	var on *store
	var last *trial
	for _, t := range all {
		if t.settled(all) || time.Now().After(end) || ctx.Err() != nil {
			continue
		}

		var err error
		if on == nil || t.of.apart || t.work.ledgers != last.work.ledgers || t.of.placed != last.of.placed {
			on.discard()
			on, err = b.openSide(ctx, t, "")
		}

		off := on
		last = t
		if err == nil && t.of.apart {
			off, err = b.openSide(ctx, t, t.of.name+"=0")
		}
		if err == nil {
			err = t.measure(ctx, [2]*store{on, off}, pairs)
		}
		if off != on {
			off.discard()
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s, %s: %w", t.of.name, t.work.name, err))
		}

		b.Say("%s, %s: %.3f (%.3f to %.3f) after %d pairs", t.of.name, t.work.name, t.gain(0), t.gain(-2), t.gain(2), len(t.ratios))
	}

	on.discard()
	return failures
}

// measure adds pairs, after a turn that warms each cluster up. Clients have the same tunings as their silos.
func (t *trial) measure(ctx context.Context, sides [2]*store, pairs int) error {
	var rates [2]float64
	turn := func(side int) error {
		s := sides[side]
		choice := ""
		if side == 1 && !t.of.apart {
			choice = t.of.name + "=0"
		}

		err := tuning.Set(choice)
		if err == nil && !t.of.apart {
			err = s.tune(ctx, choice)
		}

		if err != nil {
			return err
		}

		did, err := s.load(ctx, t.work.clients, cmp.Or(t.of.turn, usualTurn), func(ctx context.Context, r *rand.Rand) (int64, error) {
			return 1, t.work.do(ctx, s, r)
		})
		rates[side] = did.perSecond()

		return err
	}

	err := turn(0)
	if err == nil && t.of.apart {
		err = turn(1)
	}

	for i := 0; i < pairs && err == nil; i++ {
		err = errors.Join(turn(i%2), turn(1-i%2))
		if err == nil {
			t.ratios, t.on = append(t.ratios, rates[0]/rates[1]), append(t.on, rates[0])
		}
	}

	return err
}

// openSide starts a cluster whose silos begin with a choice of tunings.
func (b *bench) openSide(ctx context.Context, t *trial, choice string) (*store, error) {
	launch := tunedSilo(roleSilo, t.work.ledgers, choice)
	if t.of.name == release && choice != "" {
		launch = b.releasedSilo()
	} else if t.of.placed {
		launch = tunedSilo(rolePlaced, t.work.ledgers, choice)
	}

	return openStoreOf(ctx, b.Results, silos, launch)
}

// releasedSilo launches a silo of the program that buildRelease builds.
func (b *bench) releasedSilo() rig.Launch {
	return rig.Program([]string{b.releaseProgram(), child.Serve}, roleSilo, "")
}

func (b *bench) releaseProgram() string { return filepath.Join(b.Results, "bench-"+baseRelease) }

// buildRelease builds this program as the release had it, unless an earlier run has.
func (b *bench) buildRelease(ctx context.Context) error {
	if _, err := os.Stat(b.releaseProgram()); err == nil {
		return nil
	}

	b.Say("building %s", baseRelease)
	source, err := releases.Source(ctx, baseRelease)
	if err != nil {
		return err
	}

	return child.Build(ctx, source, "./integration/bench", b.releaseProgram())
}

// sumTrials adds a row for each trial, and a bar for each mechanism.
func (b *bench) sumTrials(all []*trial) {
	s := &report.Section{
		Title:   "throughput with a mechanism ÷ without it, on three silo processes",
		Columns: report.Row{"tuning", "load", "clients", "a second", "pairs", "gain", "± 2 standard errors", ""},
		Notes:   []string{txnNote, "The row " + release + " has the silos of " + baseRelease + " as its other side. The clients are of this build."},
	}

	b.Sections = append(b.Sections, s)
	best := 0.0
	for i, t := range all {
		if len(t.ratios) > 1 {
			verdict := ""
			if t.gain(-2) < t.of.bar() && t.of.bar() < t.gain(2) {
				verdict = "undecided"
			}

			s.Rows = append(s.Rows, report.Row{
				t.of.name, t.work.name, t.work.clients, report.Number(stats.Median(t.on)), len(t.ratios),
				report.Number(t.gain(0)), fmt.Sprintf("%.2f to %.2f", t.gain(-2), t.gain(2)), verdict,
			})

			best = max(best, t.gain(0))
		}

		if i+1 == len(all) || all[i+1].of.name != t.of.name {
			b.AtLeast(t.of.name+": gain on its best load", best, t.of.bar())
			best = 0
		}
	}
}
