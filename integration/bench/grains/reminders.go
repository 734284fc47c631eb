package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bench/grains/internal/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// reminders measures how late ticks are, and what becomes of them when a silo dies.
func (p plan) reminders(ctx context.Context, r *report.Report, stderr io.Writer) (err error) {
	c, err := start(ctx, nil)
	defer func() { err = errors.Join(err, c.stop()) }()
	if err != nil {
		return err
	}
	began := time.Now()
	var g errgroup.Group
	g.SetLimit(64)
	for i := range p.clocks {
		g.Go(func() error {
			return clocks.SetClockStrike(ctx, clocks.GetClock(c.silos[i%len(c.silos)], int64(i)), grains.Each(p.period))
		})
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("set the reminders: %w", err)
	}
	setting := time.Since(began)
	fmt.Fprintf(stderr, "%d reminders set in %v\n", p.clocks, setting.Round(time.Millisecond))

	span := time.Duration(p.periods) * p.period
	clocks.Strikes.Begin(p.period)
	bare, err := bareTimer(ctx, span)
	if err != nil {
		return err
	}
	quiet := clocks.Strikes.Sum()
	c.kill(0)
	if err := backoff.Wait(ctx, 2*span); err != nil {
		return err
	}
	all := clocks.Strikes.Sum()
	slices.Sort(quiet.Late)
	if len(quiet.Late) == 0 {
		return errors.New("no reminder was delivered")
	}
	rate := float64(quiet.Ticks) / span.Seconds()
	latest := quiet.Late[len(quiet.Late)-1]
	r.Sections = append(r.Sections, &report.Section{
		Title: "reminders", Columns: report.Row{"", "while all silos are up", "after one died"},
		Rows: []report.Row{
			{"ticks", quiet.Ticks, all.Ticks - quiet.Ticks},
			{"median delay", quiet.Late[len(quiet.Late)/2].Round(time.Microsecond), "–"},
			{"longest delay", latest.Round(time.Microsecond), "–"},
			{"that of a bare timer", bare.Round(time.Microsecond), "–"},
			{"ticks that were left out, and the next said so", quiet.Missed, all.Missed - quiet.Missed},
		},
	})
	r.Figure("reminders set a second", float64(p.clocks)/setting.Seconds())
	r.Figure("ticks a second", rate)
	r.AtMost("the latest tick ÷ the latest of a bare timer", latest.Seconds()/bare.Seconds(), 20)
	r.AtMost("reminders without a tick", float64(p.clocks-all.Clocks), 0)
	r.AtMost("ticks lost", float64(all.Lost), 0)
	r.AtMost("ticks that came twice, the most of one reminder", float64(all.MostDup), 1)
	return nil
}

// bareTimer sleeps again and again for a span, and returns its longest delay. It runs beside the ticks, so a pause of the
// machine delays both. It uses no silo, so one that stalls delays only the ticks.
func bareTimer(ctx context.Context, span time.Duration) (latest time.Duration, _ error) {
	const pause = 5 * time.Millisecond
	for end := time.Now().Add(span); time.Now().Before(end); {
		due := time.Now().Add(pause)
		if err := backoff.Wait(ctx, pause); err != nil {
			return 0, err
		}
		latest = max(latest, time.Since(due))
	}
	return latest, nil
}
