package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// A turn starts three silo processes, counts their context switches while nobody calls them, and then kills one. A pair is
// a turn of this build and one of tuningsRelease. Each side goes first in every other pair.
//
// An outage depends on chance: on the age of the lease, and on the timers of an election. So it counts as longer only if
// the ratio is more than two standard errors above 1.
const (
	restCommand    = "idle"
	restAfter      = 3 * time.Second // since the last call, before the count begins
	restTime       = 5 * time.Second
	mostOfSwitches = 0.4
)

// rested is what a turn has measured.
type rested struct {
	switches, cpu float64 // of all silos, in a second; cpu in seconds
	outage        float64 // in nanoseconds
}

func runRest(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	command := report.Command{
		Name: "bench " + restCommand, Results: "idle.json",
		About: "Measures three idle silos, and the outage when one is killed, beside " + tuningsRelease + "; five minutes. It requires Linux.",
		Measure: func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
			b := &bench{results: results, stderr: stderr}
			r, pairs := &report.Report{Environment: b.environment()}, 9
			if short {
				pairs = 3
			}
			if err := b.rest(ctx, r, pairs); err != nil {
				r.Failures = append(r.Failures, err)
			}
			return r
		},
	}
	return command.Run(ctx, args, stdout, stderr)
}

func (b *bench) rest(ctx context.Context, r *report.Report, pairs int) error {
	if err := b.buildRelease(ctx); err != nil {
		return err
	}
	sides := [2]struct {
		name                   string
		spawn                  func(context.Context, ...string) (*child.Process, error)
		switches, cpu, outages []float64
	}{
		{name: "this build", spawn: child.Spawn},
		{name: tuningsRelease, spawn: func(ctx context.Context, args ...string) (*child.Process, error) {
			return child.SpawnProgram(ctx, b.releaseProgram(), args...)
		}},
	}
	own, earlier := &sides[0], &sides[1]
	victims := []victim{leadsMembership, leadsLedger, leadsNothing}
	var longer trial
	for pair := range pairs {
		for _, i := range []int{pair % 2, 1 - pair%2} {
			side := &sides[i]
			s, err := openStoreOf(ctx, b.results, side.spawn)
			if err != nil {
				return fmt.Errorf("%s: %w", side.name, err)
			}
			got, err := (&restarts{store: s}).rest(ctx, victims[pair%len(victims)])
			if s.discard(); err != nil {
				return fmt.Errorf("%s: %w", side.name, err)
			}
			b.progress("%s: %.0f context switches a second, an outage of %s", side.name, got.switches, report.Nanos(got.outage))
			side.switches, side.cpu, side.outages = append(side.switches, got.switches), append(side.cpu, got.cpu), append(side.outages, got.outage)
		}
		longer.logs = append(longer.logs, math.Log(own.outages[pair]/earlier.outages[pair]))
	}
	s := &report.Section{
		Title: "three idle silo processes", Columns: report.Row{"", "context switches a second", "of a core", "outage"},
		Notes: []string{"An outage lasts from SIGKILL until a block has committed at each of 64 grains. The victims take turns: the leader of each log, and a follower."},
	}
	r.Sections = append(r.Sections, s)
	for _, side := range sides {
		s.Rows = append(s.Rows, report.Row{side.name, report.Number(report.Median(side.switches)), report.Percent(report.Median(side.cpu)), report.Nanos(report.Median(side.outages))})
	}
	r.AtMost("context switches of three idle silos ÷ "+tuningsRelease, report.Median(own.switches)/report.Median(earlier.switches), mostOfSwitches)
	r.Figure("outage ÷ "+tuningsRelease, longer.gain(0))
	r.AtMost("the same, less two standard errors", longer.gain(-2), 1)
	return nil
}

// rest makes one turn. The cluster is of no use afterwards.
func (c *restarts) rest(ctx context.Context, is victim) (got rested, err error) {
	i, err := c.choose(ctx, is)
	if err != nil {
		return got, err
	}
	backoff.Sleep(ctx, restAfter)
	before, err := c.spent()
	if err != nil {
		return got, err
	}
	began := time.Now()
	backoff.Sleep(ctx, restTime)
	after, err := c.spent()
	if err != nil {
		return got, err
	}
	seconds := time.Since(began).Seconds()
	got.switches, got.cpu = (after.switches-before.switches)/seconds, (after.cpu-before.cpu)/seconds

	backoff.Sleep(ctx, rand.N(time.Second)) // else each lease has the same age at the kill
	began = time.Now()
	c.silos[i].Kill()
	err = c.depositInAll(ctx)
	got.outage = float64(time.Since(began))
	return got, err
}

// spent sums the context switches and the processor time of the silos, since their start.
func (c *restarts) spent() (sum rested, _ error) {
	for _, p := range c.silos {
		switches, counted := p.Switches()
		cpu, timed := p.CPU()
		if !counted || !timed {
			return sum, errors.New("the context switches of a silo cannot be read: that requires Linux")
		}
		sum.switches, sum.cpu = sum.switches+float64(switches), sum.cpu+cpu.Seconds()
	}
	return sum, nil
}
