package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/baddisk"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has the experiments "power" and "flip". Each repeats one fault of damage.go under load. The common checks find
// out whether data was lost.

// outages is what the experiment power has found.
type outages struct {
	runs
	rounds int
	made   int
	none   error // why there were none
	took   time.Duration
}

// losingPower cuts the power of all silos at once under load, and gives it back: what was answered is there.
func losingPower(ctx context.Context, e *experiment) error {
	o := &outages{rounds: 3}
	if e.short {
		o.rounds = 1
	}
	defer func() { o.sum(e.report) }()

	return o.run(ctx, e, &run{power: true}, func(r *run) func(context.Context) error {
		return func(ctx context.Context) error {
			return r.underLoad(ctx, func(ctx context.Context) error {
				for range o.rounds {
					hold(ctx, 2*time.Second)
					begin := time.Now()
					if err := r.cutPower(ctx, 0); errors.Is(err, baddisk.ErrNoImage) {
						o.none = err
						return nil
					} else if err != nil {
						return err
					}

					if _, err := r.settled(ctx, spreadOver); err != nil {
						return err
					}

					o.took = max(o.took, time.Since(begin))
					o.made++
				}

				return nil
			})
		}
	})
}

func (o *outages) sum(r *report.Report) {
	o.runs.sum(r, "power cut")
	if o.none != nil {
		r.Figure("power cut: of all silos at once, skipped: "+o.none.Error(), 0)
		return
	}

	r.AtLeast("power cut: of all silos at once", float64(o.made), float64(o.rounds))
	r.Figure("power cut: every grain answers again after, s", o.took.Seconds())
}

// damages is what the experiment flip has found.
type damages struct {
	runs
	rounds int
}

// damaging changes a byte in the files of one silo after the other, each while it is down.
func damaging(ctx context.Context, e *experiment) error {
	d := &damages{rounds: 6}
	if e.short {
		d.rounds = 1
	}
	defer func() { d.sum(e.report) }()

	return d.run(ctx, e, &run{}, func(r *run) func(context.Context) error {
		return func(ctx context.Context) error {
			random := rand.New(rand.NewPCG(e.seed, 0x666c6970))
			return r.underLoad(ctx, func(ctx context.Context) error {
				for i := range d.rounds {
					if _, err := r.settled(ctx, spreadOver); err != nil {
						return err
					}
					if err := r.damage(ctx, r.silos[i%silos], random.Uint64(), 0); err != nil {
						return err
					}
				}

				return nil
			})
		}
	})
}

func (d *damages) sum(r *report.Report) {
	d.runs.sum(r, "flipped byte")
	var flips []*flip
	if d.result != nil {
		flips = d.result.Flips
	}

	r.AtLeast("flipped byte: in the files of a silo that was down", float64(len(flips)), float64(d.rounds))
	r.Figure("flipped byte: silos that refused to serve and were replaced", float64(refusals(flips)))
	s := &report.Section{Title: "one byte is changed in the files of a silo that is down", Columns: report.Row{"silo", "file", "byte", "what became of it"}}
	for _, f := range flips {
		became := "it serves"
		if f.Refused != "" {
			became = "refused"
			s.Notes = append(s.Notes, f.String())
		}

		s.Rows = append(s.Rows, report.Row{f.Silo, f.File, f.At, became})
	}

	r.Sections = append(r.Sections, s)
}

func refusals(flips []*flip) (n int) {
	for _, f := range flips {
		if f.Refused != "" {
			n++
		}
	}

	return n
}
