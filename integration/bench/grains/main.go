// Command grains measures what grains have beside calls, and ends with a table of bars.
//
//	go run ./integration/bench/grains [--short] [--json] [--only reminders,publishing,events,saves,postgres,tests]
//
// It starts three silos in one process, with networks and disks in memory, and gives 100,000 grains a reminder each that is
// due every ten seconds. Then it measures how late they are, ends one of the silos as SIGKILL would, and counts what was
// lost and what came twice. Then it publishes events, and delivers them to 1,000 grains, both beside bare NATS JetStream.
// Then grains save their states with each provider, beside the same storage without grains. At last it times tests that use
// graintest. Each bar on speed is a ratio to something that is measured in the same run.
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

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bench/grains/internal/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := command().Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

var parts = []struct {
	name    string
	measure func(plan, context.Context, *report.Report, io.Writer) error
}{
	{"reminders", plan.reminders}, {"publishing", plan.publishing}, {"events", plan.events},
	{"saves", plan.saves}, {"postgres", plan.postgres}, {"tests", plan.tests},
}

func command() *report.Command {
	c := &report.Command{
		Name: "bench/grains", Results: "grains.json",
		About: "Measures reminders, 100,000 of them, while a silo dies, streams, and saves; five minutes.",
	}
	for _, part := range parts {
		c.Parts = append(c.Parts, part.name)
	}
	c.Measure = func(ctx context.Context, short bool, _ string, stderr io.Writer) *report.Report {
		p := fullPlan
		if short {
			p = shortPlan
		}
		r := &report.Report{Environment: report.Machine() + "; parts: " + strings.Join(c.Parts, ", ")}
		for _, part := range parts {
			if !slices.Contains(c.Parts, part.name) {
				continue
			}
			if err := part.measure(p, ctx, r, stderr); err != nil {
				r.Failures = append(r.Failures, fmt.Errorf("%s: not measured: %w", part.name, err))
			}
		}
		return r
	}
	return c
}

// plan is how much is measured.
type plan struct {
	clocks  int
	period  time.Duration
	periods int // before the silo dies, and after it

	rounds int           // of publishing
	round  time.Duration // each, bare and not
}

var (
	fullPlan  = plan{100_000, 10 * time.Second, 3, 5, 2 * time.Second}
	shortPlan = plan{200, time.Second, 2, 3, 300 * time.Millisecond}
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
