package edge

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the part back. In each round a device loses its network, makes changes, and gets the network back without
// being told. The time runs from then until all three silos show the changes, so it includes the node's pause before it
// dials again.

type backPlan struct {
	rounds, changes, variables int
	// outage is the least time without a network. After a second, the node's pauses between dials are at their longest of
	// the first five minutes.
	outage time.Duration
}

// back times how soon changes that were made offline are at all silos.
func (b *bench) back(ctx context.Context) (err error) {
	p := b.plan.back
	f := filling{inSets, p.variables, 10}
	if err := b.silos.fill(ctx, f); err != nil {
		return err
	}

	n, net, err := b.open(ctx, "alice")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()

	want := f.contents()
	if err := want.await(ctx, n); err != nil {
		return err
	}

	// Every third change of a set removes its oldest element.
	held := make([][]string, f.Keys)
	next := f.Keys * f.Each

	for key := range held {
		held[key] = elements(key*f.Each, (key+1)*f.Each)
	}

	change := func(i int) edit {
		e := edit{Shape: inSets, Key: i % f.Keys}
		if i/f.Keys%3 == 2 {
			e.Remove, held[e.Key] = held[e.Key][:1], held[e.Key][1:]
		} else {
			e.Add = []string{element(next)}
			next = next + 1
			held[e.Key] = append(held[e.Key], e.Add...)
		}

		want.apply(e)
		return e
	}

	s := b.Section(fmt.Sprintf("%d changes of %d sets, made offline", p.changes, p.variables),
		report.Row{"round", "until the node dials", "from there to all silos", "together"})
	var times []float64
	for round := range p.rounds {
		if err := net.takeOffline(ctx, n); err != nil {
			return err
		}

		until := time.Now().Add(p.outage + rand.N(p.outage/2))
		for i := range p.changes {
			if err := change(i).write(ctx, n); err != nil {
				return err
			}
		}

		if pending := n.Status().Pending; pending != p.changes {
			return fmt.Errorf("%d changes wait, of %d that were made offline", pending, p.changes)
		}
		if err := backoff.Wait(ctx, time.Until(until)); err != nil {
			return err
		}

		began := time.Now()
		net.heal()
		if err := b.silos.await(ctx, want); err != nil {
			return err
		}

		took, pause := time.Since(began), net.lastDial().Sub(began)
		if err := rig.Flush(ctx, n); err != nil {
			return err
		}

		b.Say("round %d of %d: %v", round+1, p.rounds, took.Round(time.Millisecond))
		times = append(times, took.Seconds())
		s.Rows = append(s.Rows, report.Row{round + 1, report.Nanos(float64(pause)), report.Nanos(float64(took - pause)), report.Nanos(float64(took))})
	}

	b.Beside(report.Fsync(b.Dir), fmt.Sprintf("%d offline changes are at all silos, median", p.changes), stats.Median(times)*1e9, 6700)
	b.Beside(report.Fsync(b.Dir), fmt.Sprintf("%d offline changes are at all silos, worst round", p.changes), slices.Max(times)*1e9, 6700)
	return nil
}
