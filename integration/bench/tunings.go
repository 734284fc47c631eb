package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// A pair is two turns of one load, with a mechanism on and off. Each side goes first in every other pair. The gain is the
// geometric mean of the pairs' ratios of throughput, and a mechanism's bar is about its best load.
//
// Each pass starts new clusters. It leaves out what is three standard errors from its bar already, so the time goes to the
// close cases. What ends within two standard errors of its bar is called undecided.
const (
	tuningsCommand = "tunings"
	tuningsRelease = "811117a"
	tuningsTime    = 9 * time.Minute // after it, no further trial begins
	usualTurn      = 150 * time.Millisecond
	pairsAPass     = 6
	mostPasses     = 12
	leastGain      = 1.05
	leastOfRelease = 0.9
)

// trial is one mechanism under one load.
type trial struct {
	of       mechanism
	work     work
	logs, on []float64 // of each pair: the logarithm of the ratio, and the rate with the mechanism
}

// gain returns the estimate, moved by so many standard errors. It is NaN before the second pair.
func (t *trial) gain(by float64) float64 {
	var sum, squares float64
	for _, x := range t.logs {
		sum, squares = sum+x, squares+x*x
	}
	n := float64(len(t.logs))
	return math.Exp(sum/n + by*math.Sqrt(max(squares-sum*sum/n, 0)/(n-1)/n))
}

func (m mechanism) bar() float64 {
	if m.name == release {
		return leastOfRelease
	}
	return leastGain
}

// settled says whether further pairs would hardly change the verdict on the mechanism.
func (t *trial) settled(all []*trial) bool {
	if len(t.logs) == 0 || t.of.apart && len(t.logs) < 2*pairsAPass { // clusters differ by chance
		return false
	}
	return t.gain(3) < t.of.bar() || slices.ContainsFunc(all, func(o *trial) bool { return o.of.name == t.of.name && o.gain(-3) > t.of.bar() })
}

func runTunings(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	command := report.Command{
		Name: "bench " + tuningsCommand, Results: "tunings.json",
		About: "Measures each mechanism that exists for speed, on and off; ten minutes at most. It requires -tags faults.",
	}
	for _, m := range mechanisms() {
		command.Parts = append(command.Parts, m.name)
	}
	command.Measure = func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
		var all []*trial
		for _, m := range mechanisms() {
			for _, w := range m.loads {
				if slices.Contains(command.Parts, m.name) {
					all = append(all, &trial{of: m, work: w})
				}
			}
		}
		b := &bench{results: results, stderr: stderr}
		r := &report.Report{Environment: b.environment()}
		err := tuning.Set("off") // fails in a build without the tag
		if err == nil && slices.Contains(command.Parts, release) {
			err = b.buildRelease(ctx)
		}
		if err != nil {
			r.Failures = append(r.Failures, err)
			return r
		}
		passes, pairs, end := mostPasses, pairsAPass, time.Now().Add(tuningsTime)
		if short {
			passes, pairs = 1, 2
		}
		for range passes {
			r.Failures = append(r.Failures, b.pass(ctx, all, pairs, end)...)
		}
		sumTrials(r, all)
		return r
	}
	return command.Run(ctx, args, stdout, stderr)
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
		if last = t; err == nil && t.of.apart {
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
		b.progress("%s, %s: %.3f (%.3f to %.3f) after %d pairs", t.of.name, t.work.name, t.gain(0), t.gain(-2), t.gain(2), len(t.logs))
	}
	on.discard()
	return failures
}

// measure adds pairs, after a turn that warms each cluster up. Clients have the same tunings as their silos.
func (t *trial) measure(ctx context.Context, sides [2]*store, pairs int) error {
	var rates [2]float64
	turn := func(side int) error {
		s, choice := sides[side], ""
		if side == 1 && !t.of.apart {
			choice = t.of.name + "=0"
		}
		err := tuning.Set(choice)
		for i := 0; i < len(s.silos) && !t.of.apart && err == nil; i++ {
			_, err = s.silos[i].Ask(ctx, choice, child.StartWithin)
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
		if err = errors.Join(turn(i%2), turn(1-i%2)); err == nil {
			t.logs, t.on = append(t.logs, math.Log(rates[0]/rates[1])), append(t.on, rates[0])
		}
	}
	return err
}

// openSide starts a cluster whose silos begin with a choice of tunings.
func (b *bench) openSide(ctx context.Context, t *trial, choice string) (*store, error) {
	return openStoreOf(ctx, b.results, func(ctx context.Context, args ...string) (*child.Process, error) {
		if t.of.name == release && choice != "" {
			return child.SpawnProgram(ctx, b.releaseProgram(), args...)
		}
		if t.of.placed {
			args[1] = rolePlaced
		}
		return child.Spawn(ctx, append(args, strconv.Itoa(t.work.ledgers), choice)...)
	})
}

// discard is a quick close. S may be nil.
func (s *store) discard() {
	if s != nil {
		_ = s.client.Close() // nothing of this cluster counts any more
		s.silos.Kill()
		_ = os.RemoveAll(s.dir)
	}
}

func (b *bench) releaseProgram() string { return filepath.Join(b.results, "bench-"+tuningsRelease) }

// buildRelease builds this program as the release had it, unless an earlier run has.
func (b *bench) buildRelease(ctx context.Context) error {
	if _, err := os.Stat(b.releaseProgram()); err == nil {
		return nil
	}
	b.progress("building %s", tuningsRelease)
	dir, err := os.MkdirTemp("", "release")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := releases.Checkout(ctx, tuningsRelease, releases.Format, dir); err != nil {
		return err
	}
	return child.Build(ctx, dir, "./integration/bench", b.releaseProgram())
}

func sumTrials(r *report.Report, all []*trial) {
	s := &report.Section{
		Title:   "throughput with a mechanism ÷ without it, on three silo processes",
		Columns: report.Row{"tuning", "load", "clients", "a second", "pairs", "gain", "± 2 standard errors", ""},
		Notes:   []string{blockNote, "The row " + release + " has the silos of " + tuningsRelease + " as its other side. The clients are of this build."},
	}
	r.Sections = append(r.Sections, s)
	best := 0.0
	for i, t := range all {
		if len(t.logs) > 1 {
			verdict := ""
			if t.gain(-2) < t.of.bar() && t.of.bar() < t.gain(2) {
				verdict = "undecided"
			}
			s.Rows = append(s.Rows, report.Row{
				t.of.name, t.work.name, t.work.clients, report.Number(report.Median(t.on)), len(t.logs),
				report.Number(t.gain(0)), fmt.Sprintf("%.2f to %.2f", t.gain(-2), t.gain(2)), verdict,
			})
			best = max(best, t.gain(0))
		}
		if i+1 == len(all) || all[i+1].of.name != t.of.name {
			r.AtLeast(t.of.name+": gain on its best load", best, t.of.bar())
			best = 0
		}
	}
}
