package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file is the parent process. It starts three silos, and keeps starting and ending processes that have clients: first
// to warm up, then for the measurement. After each phase it reads the silos' memory, which may grow by a tenth at most.

// memory is what a silo uses, in MiB.
type memory struct{ process, heap float64 }

func (p plan) measure(ctx context.Context, r *report.Run) (err error) {
	c, err := rig.Spawn(ctx, silos, r.Results, rig.Role(roleSilo)) // not in the system's directory for temporary files: that may be memory
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	var looks [2][]memory
	var all tally
	for i, phase := range []struct {
		name string
		last time.Duration
	}{{"before", p.warm}, {"after", p.load}} {
		r.Say("%d clients at a time come and go for %v", p.processes*p.clients, phase.last)
		all, err = p.visit(ctx, c.Join, phase.last, r.Progress)
		if err != nil {
			return err
		}
		if err := backoff.Wait(ctx, p.settle); err != nil {
			return err
		}

		looks[i], err = look(ctx, c.Silos, r.Results, phase.name)
		if err != nil {
			return err
		}
	}

	s := &report.Section{
		Title:   fmt.Sprintf("%d clients at a time for %v: memory of the silos without clients, MiB", p.processes*p.clients, p.load),
		Columns: report.Row{"silo", "process before", "after", "heap before", "after"},
		Notes: []string{fmt.Sprintf("%d clients came, %d of them were killed; those that were not made %d calls, of which %d failed",
			all.came, all.killed, all.calls, all.failed)},
	}

	for i, before := range looks[0] {
		after := looks[1][i]
		s.Rows = append(s.Rows, report.Row{
			i + 1,
			report.Number(before.process),
			report.Number(after.process),
			report.Number(before.heap),
			report.Number(after.heap),
		})

		r.AtMost(fmt.Sprintf("silo %d: memory after / before", i+1), after.process/before.process, mostGrowth)
		r.AtMost(fmt.Sprintf("silo %d: heap after / before", i+1), after.heap/before.heap, mostGrowth)
	}

	r.Sections = append(r.Sections, s)
	r.Figure("clients that came", float64(all.came))
	r.AtMost("clients that could not connect", float64(all.late), 0)
	r.Figure("calls that failed, %", 100*float64(all.failed)/float64(max(all.calls, 1)))

	return nil
}

// look has the silos collect their garbage, leave heap profiles, and say what they use.
func look(ctx context.Context, all child.Silos, results, when string) (found []memory, err error) {
	for i, s := range all {
		profile := filepath.Join(results, fmt.Sprintf("soak-clients-silo-%d-%s.prof", i+1, when))
		var bytes float64
		if err := s.AskJSON(ctx, profile, &bytes, child.StartWithin); err != nil {
			return nil, err
		}

		m := memory{heap: bytes / (1 << 20)}
		m.process, _ = s.Memory()
		if m.process == 0 { // this system does not tell
			m.process = m.heap
		}

		found = append(found, m)
	}

	return found, nil
}

// tally is what became of clients.
type tally struct{ came, killed, late, calls, failed int }

func (t *tally) add(o tally) {
	t.came = t.came + o.came
	t.killed = t.killed + o.killed
	t.late = t.late + o.late
	t.calls = t.calls + o.calls
	t.failed = t.failed + o.failed
}

// visit has processes with clients come and go. Every second one is killed.
func (p plan) visit(ctx context.Context, join string, last time.Duration, stderr io.Writer) (sum tally, err error) {
	until := time.Now().Add(last)
	each := make([]tally, p.processes)
	all, ctx := errgroup.WithContext(ctx)
	for i := range each {
		all.Go(func() error {
			if err := backoff.Wait(ctx, rand.N(2*p.stay)); err != nil { // not all at once
				return err
			}

			for n := i; time.Now().Before(until); n++ {
				t, err := p.one(ctx, join, until, n%2 == 0, stderr)
				if err != nil {
					return err
				}
				each[i].add(t)
			}

			return nil
		})
	}

	err = all.Wait()
	for _, t := range each {
		sum.add(t)
	}

	return sum, err
}

// one runs one process with clients.
func (p plan) one(ctx context.Context, join string, until time.Time, kill bool, stderr io.Writer) (t tally, err error) {
	c, err := child.SpawnRole(ctx, roleClients, join, fmt.Sprint(p.clients))
	if err != nil {
		t.late = p.clients
		fmt.Fprintln(stderr, err)
		return t, context.Cause(ctx)
	}

	t.came = p.clients
	err = backoff.Wait(ctx, min(p.stay+rand.N(2*p.stay), time.Until(until)))
	if kill || err != nil {
		c.Kill()
		t.killed = p.clients
		return t, err
	}

	line, err := c.Ask(ctx, "leave", child.StopWithin)
	if err == nil {
		var last string
		_, err = fmt.Sscanf(line, "%d %d %q", &t.calls, &t.failed, &last)
		if t.failed > 0 {
			fmt.Fprintf(stderr, "%d calls of one process failed, the last with: %s\n", t.failed, last)
		}
	}

	return t, errors.Join(err, c.Stop())
}
