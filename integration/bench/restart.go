package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// One of three silo processes gets SIGKILL. A client then makes a deposit in each of 64 wallets at once, of which that silo
// had about a third. The outage lasts from the kill until the last deposit has committed. A silo's own start lasts from the
// launch of its process until silo.Start returns, after a stop in order: no lease is in its way then. Each round has one
// such start, and each kind of kill. Ratios are of the medians.
const (
	restartWallets = 64
	mostOfOwnStart = 1.5
)

// restarts is a cluster whose silos are started again.
type restarts struct {
	*store
	args sync.Map // of each silo's process, by its address
}

// victim says whether a silo is the one to end.
type victim func(cluster.SiloReport) bool

func leadsNothing(s cluster.SiloReport) bool    { return !s.Leads && !s.LeadsLedger }
func leadsMembership(s cluster.SiloReport) bool { return s.Leads }
func leadsLedger(s cluster.SiloReport) bool     { return s.LeadsLedger }

func (b *bench) restart(ctx context.Context, r *report.Report, plan callsPlan) error {
	c, err := openRestarts(ctx, b.results)
	if err != nil {
		return err
	}
	defer c.close()
	cases := []struct {
		name    string
		measure func() (time.Duration, error)
		took    []float64
	}{
		{name: "own start", measure: func() (time.Duration, error) { return c.ownStart(ctx) }},
		{name: "outage without a restart", measure: func() (time.Duration, error) { return c.outage(ctx, leadsNothing, false) }},
		{name: "outage of a follower", measure: func() (time.Duration, error) { return c.outage(ctx, leadsNothing, true) }},
		{name: "outage of the membership's leader", measure: func() (time.Duration, error) { return c.outage(ctx, leadsMembership, true) }},
		{name: "outage of the ledger's leader", measure: func() (time.Duration, error) { return c.outage(ctx, leadsLedger, true) }},
	}
	for range plan.rounds {
		for i, k := range cases {
			took, err := k.measure()
			if err != nil {
				return fmt.Errorf("%s: %w", k.name, err)
			}
			b.progress("restart: %s: %v", k.name, took.Round(time.Millisecond))
			cases[i].took = append(k.took, float64(took))
		}
	}
	s := &report.Section{
		Title: "a silo that is killed and restarts at once", Columns: report.Row{"", "median", "longest"},
		Notes: []string{"An outage lasts from SIGKILL until a block has committed at each of 64 grains. Without a restart they wait for the lease."},
	}
	r.Sections = append(r.Sections, s)
	for _, k := range cases {
		s.Rows = append(s.Rows, report.Row{k.name, report.Nanos(report.Median(k.took)), report.Nanos(slices.Max(k.took))})
	}
	longest := 0.0
	for _, k := range cases[2:] {
		r.AtMost("restart: "+k.name+" ÷ own start", report.Median(k.took)/report.Median(cases[0].took), mostOfOwnStart)
		longest = max(longest, report.Median(k.took))
	}
	r.Figure("restart: the longest of these ÷ outage without a restart", longest/report.Median(cases[1].took))
	return nil
}

func openRestarts(ctx context.Context, results string) (c *restarts, err error) {
	c = &restarts{}
	c.store, err = openStoreOf(ctx, results, func(ctx context.Context, args ...string) (*child.Process, error) {
		p, err := child.Spawn(ctx, args...)
		if err == nil {
			c.args.Store(p.Ready, args)
		}
		return p, err
	})
	return c, err
}

func (c *restarts) start(ctx context.Context, i int) error {
	args, _ := c.args.Load(c.silos[i].Ready)
	p, err := child.Spawn(ctx, args.([]string)...)
	if err == nil {
		c.silos[i] = p
	}
	return err
}

// choose waits until the cluster is healthy, no slot moves and the wallets are active. It returns the number of a victim.
func (c *restarts) choose(ctx context.Context, is victim) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, child.StartWithin)
	defer cancel()
	for backoff.Sleep(ctx, 100*time.Millisecond) {
		r, err := cluster.Inspect(ctx, cluster.Config{Silos: c.silos[0].Ready, Logger: quiet(io.Discard)}, cluster.Inspection{})
		if err != nil || len(r.Problems) > 0 || slices.ContainsFunc(r.Silos, func(s cluster.SiloReport) bool { return s.Moving > 0 || s.Slots == 0 }) {
			continue
		}
		for i, p := range c.silos {
			if slices.ContainsFunc(r.Silos, func(s cluster.SiloReport) bool { return s.Addr == p.Ready && is(s) }) {
				return i, c.depositInAll(ctx)
			}
		}
	}
	return 0, fmt.Errorf("the cluster has not settled: %w", ctx.Err())
}

// depositInAll repeats a deposit whose outcome is unknown, as when it went into the connection to a dead silo.
func (c *restarts) depositInAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, child.StartWithin)
	defer cancel()
	var all errgroup.Group
	for i := range restartWallets {
		all.Go(func() error {
			for {
				if err := shop.GetWallet(c.client, shop.WalletID(i)).Deposit(ctx, 1); !errors.Is(err, grains.ErrUnknown) || ctx.Err() != nil {
					return err
				}
			}
		})
	}
	return all.Wait()
}

func (c *restarts) ownStart(ctx context.Context) (time.Duration, error) {
	i, err := c.choose(ctx, leadsNothing)
	if err != nil {
		return 0, err
	}
	if err := c.silos[i].Stop(); err != nil {
		return 0, err
	}
	began := time.Now()
	err = c.start(ctx, i)
	return time.Since(began), err
}

// outage kills a silo, and starts it again: at once, or after the outage.
func (c *restarts) outage(ctx context.Context, is victim, atOnce bool) (took time.Duration, err error) {
	i, err := c.choose(ctx, is)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	c.silos[i].Kill()
	var deposits errgroup.Group
	deposits.Go(func() error {
		defer func() { took = time.Since(began) }()
		return c.depositInAll(ctx)
	})
	if !atOnce {
		_ = deposits.Wait() // it says the same below
	}
	err = errors.Join(c.start(ctx, i), deposits.Wait())
	return took, err
}
