// Command grains measures what grains have beside calls, and ends with a table of bars.
//
//	go run ./integration/bench/grains [--short] [--json]
//
// It starts three silos in one process, with networks and disks in memory, and gives 100,000 grains a reminder each that is
// due every ten seconds. Then it measures how late they are, ends one of the silos as SIGKILL would, and counts what was
// lost and what came twice. Then it publishes events beside bare NATS JetStream, and delivers some to 1,000 grains. Then
// grains save their states with each provider, beside the same storage without grains. At last it times tests that use
// graintest.
//
// It exits 0 when it could measure, even if a bar is missed, and says so; 1 when it could not; 2 for flags that it does
// not know. The bars are written to integration/results/grains.json too.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bench/grains/internal/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := command.Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

var command = report.Command{
	Name:    "bench/grains",
	About:   "Measures reminders, 100,000 of them, while a silo dies, streams, and saves; five minutes.",
	Results: "grains.json",
	Measure: func(ctx context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		p := fullPlan
		if short {
			p = shortPlan
		}
		r := &report.Report{Environment: report.Machine()}
		for _, measure := range []func(context.Context, *report.Report, io.Writer) error{p.measure, p.streams, p.saves, p.postgres, p.tests} {
			if err := measure(ctx, r, stderr); err != nil {
				r.Failures = append(r.Failures, fmt.Errorf("not measured: %w", err))
			}
		}
		return r
	},
}

// plan is how much is measured.
type plan struct {
	clocks  int
	period  time.Duration
	periods int // before the silo dies, and after it

	rounds int           // of publishing
	round  time.Duration // each, bare and not
	beats  int           // for each listener
}

var (
	fullPlan  = plan{100_000, 10 * time.Second, 3, 5, 2 * time.Second, 20}
	shortPlan = plan{200, time.Second, 2, 3, 300 * time.Millisecond, 2}
)

// cluster is three silos in memory.
type cluster struct {
	network *silo.Network
	addrs   []string
	silos   []*silo.Silo
}

func start(ctx context.Context, streams grains.EventProvider) (*cluster, error) {
	c := &cluster{network: silo.NewNetwork(), silos: make([]*silo.Silo, 3)}
	for i := range c.silos {
		c.addrs = append(c.addrs, fmt.Sprintf("silo-%d:%d", i, 7000+10*i))
	}
	var g errgroup.Group
	for i := range c.silos {
		g.Go(func() (err error) {
			c.silos[i], err = silo.Start(ctx, silo.Config{
				Grains: clocks.Grains(), Advertise: c.addrs[i], Join: strings.Join(c.addrs, ","),
				Network: c.network, Memory: silo.NewMemory(), Streams: streams, Logger: slog.New(slog.DiscardHandler),
			})
			return err
		})
	}
	return c, g.Wait()
}

func (c *cluster) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	errs := make([]error, len(c.silos))
	var all sync.WaitGroup
	for i, s := range c.silos {
		if s != nil {
			all.Go(func() { errs[i] = s.Stop(ctx) })
		}
	}
	all.Wait()
	return errors.Join(errs...)
}

// kill ends a silo as SIGKILL would.
func (c *cluster) kill(i int) {
	c.network.Kill(c.addrs[i])
	dead, cancel := context.WithCancel(context.Background())
	cancel()
	_ = c.silos[i].Stop(dead) // nobody hears of it
	c.silos[i] = nil
}

func (p plan) measure(ctx context.Context, r *report.Report, stderr io.Writer) (err error) {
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

	wait := func() error { return backoff.Wait(ctx, time.Duration(p.periods)*p.period) }
	clocks.Strikes.Begin(p.period)
	if err := wait(); err != nil {
		return err
	}
	quiet := clocks.Strikes.Sum()
	c.kill(0)
	if err := errors.Join(wait(), wait()); err != nil {
		return err
	}
	all := clocks.Strikes.Sum()
	slices.Sort(quiet.Late)
	if len(quiet.Late) == 0 {
		return errors.New("no reminder was delivered")
	}
	rate := float64(quiet.Ticks) / (time.Duration(p.periods) * p.period).Seconds()
	r.Sections = append(r.Sections, &report.Section{
		Title: "reminders", Columns: report.Row{"", "while all silos are up", "after one died"},
		Rows: []report.Row{
			{"ticks", quiet.Ticks, all.Ticks - quiet.Ticks},
			{"median delay", quiet.Late[len(quiet.Late)/2].Round(time.Microsecond), "–"},
			{"ticks that were left out, and the next said so", quiet.Missed, all.Missed - quiet.Missed},
		},
	})
	r.Figure("reminders set a second", float64(p.clocks)/setting.Seconds())
	r.Figure("ticks a second", rate)
	r.AtMost("the latest tick while all silos are up, s", quiet.Late[len(quiet.Late)-1].Seconds(), 1)
	r.AtMost("reminders without a tick", float64(p.clocks-all.Clocks), 0)
	r.AtMost("ticks lost", float64(all.Lost), 0)
	r.AtMost("ticks that came twice, the most of one reminder", float64(all.MostDup), 1)
	return nil
}
