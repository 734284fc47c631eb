package grains

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bench/internal/grains/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// reminders measures how late ticks are, and what becomes of them when a silo dies.
func (r run) reminders(ctx context.Context) (err error) {
	c, err := start(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	began := time.Now()
	if err := rig.Each(ctx, r.clocks, 64, func(ctx context.Context, i int) error {
		return clocks.SetClockStrike(ctx, clocks.GetClock(c.Silos[i%len(c.Silos)], int64(i)), grains.Each(r.period))
	}); err != nil {
		return fmt.Errorf("set the reminders: %w", err)
	}

	setting := time.Since(began)
	r.Say("%d reminders set in %v", r.clocks, setting.Round(time.Millisecond))

	span := time.Duration(r.periods) * r.period
	clocks.Strikes.Begin(r.period)
	bare, err := bareTimer(ctx, span)
	if err != nil {
		return err
	}

	quiet := clocks.Strikes.Sum()
	c.Kill(0)
	if err := backoff.Wait(ctx, 2*span); err != nil {
		return err
	}

	all := clocks.Strikes.Sum()
	if len(quiet.Late) == 0 {
		return errors.New("no reminder was delivered")
	}

	rate := float64(quiet.Ticks) / span.Seconds()
	latest := slices.Max(quiet.Late)
	r.Sections = append(r.Sections, &report.Section{
		Title: "reminders", Columns: report.Row{"", "while all silos are up", "after one died"},
		Rows: []report.Row{
			{"ticks", quiet.Ticks, all.Ticks - quiet.Ticks},
			{"median delay", stats.Quantile(quiet.Late, 0.5).Round(time.Microsecond), "–"},
			{"longest delay", latest.Round(time.Microsecond), "–"},
			{"that of a bare timer", bare.Round(time.Microsecond), "–"},
			{"ticks that were left out, and the next said so", quiet.Missed, all.Missed - quiet.Missed},
		},
	})

	r.Figure("reminders set a second", float64(r.clocks)/setting.Seconds())
	r.Figure("ticks a second", rate)
	r.AtMost("the latest tick ÷ the latest of a bare timer", latest.Seconds()/bare.Seconds(), 20)
	r.AtMost("reminders without a tick", float64(r.clocks-all.Clocks), 0)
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
