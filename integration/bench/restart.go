package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// The part restart of bench calls measures the outage when a silo is killed and starts again at once.
//
// One of three silo processes gets SIGKILL. A client then makes a deposit in each of 64 wallets at once, of which that silo
// had about a third. The outage lasts from the kill until the last deposit has committed. It is compared with a silo's "own
// start": the time from the launch of its process until silo.Start returns, after a graceful stop, when no lease delays it.
// Each round has one such start, and each kind of kill. Ratios are of the medians.
const (
	restartWallets = 64
	mostOfOwnStart = 1.5
)

// victim reports whether a silo is the one to end.
type victim func(cluster.SiloReport) bool

func leadsNothing(s cluster.SiloReport) bool    { return !s.Leads && !s.LeadsLedger }
func leadsMembership(s cluster.SiloReport) bool { return s.Leads }
func leadsLedger(s cluster.SiloReport) bool     { return s.LeadsLedger }

func (b *bench) restart(ctx context.Context) error {
	c, err := openStore(ctx, b.Results)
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

	for range b.plan.rounds {
		for i, k := range cases {
			took, err := k.measure()
			if err != nil {
				return fmt.Errorf("%s: %w", k.name, err)
			}

			b.Say("restart: %s: %v", k.name, took.Round(time.Millisecond))
			cases[i].took = append(k.took, float64(took))
		}
	}

	s := &report.Section{
		Title: "a silo that is killed and restarts at once", Columns: report.Row{"", "median", "longest"},
		Notes: []string{"An outage lasts from SIGKILL until a block has committed at each of 64 grains. Without a restart they wait for the lease."},
	}

	b.Sections = append(b.Sections, s)
	for _, k := range cases {
		s.Rows = append(s.Rows, report.Row{k.name, report.Nanos(stats.Median(k.took)), report.Nanos(slices.Max(k.took))})
	}

	longest := 0.0
	for _, k := range cases[2:] {
		b.AtMost("restart: "+k.name+" ÷ own start", stats.Median(k.took)/stats.Median(cases[0].took), mostOfOwnStart)
		longest = max(longest, stats.Median(k.took))
	}

	b.Figure("restart: the longest of these ÷ outage without a restart", longest/stats.Median(cases[1].took))
	return nil
}

// choose waits until the cluster is healthy, no slot moves and the wallets are active. It returns the number of a victim.
func (s *store) choose(ctx context.Context, is victim) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, child.StartWithin)
	defer cancel()

	for backoff.Sleep(ctx, 100*time.Millisecond) {
		r, err := cluster.Inspect(ctx, cluster.Config{Silos: s.Silos[0].Ready, Logger: rig.Quiet}, cluster.Inspection{})
		if err != nil || len(r.Problems) > 0 || slices.ContainsFunc(r.Silos, func(one cluster.SiloReport) bool { return one.Moving > 0 || one.Slots == 0 }) {
			continue
		}

		for i, p := range s.Silos {
			if slices.ContainsFunc(r.Silos, func(one cluster.SiloReport) bool { return one.Addr == p.Ready && is(one) }) {
				return i, s.depositInAll(ctx)
			}
		}
	}

	return 0, fmt.Errorf("the cluster has not settled: %w", ctx.Err())
}

// depositInAll repeats a deposit whose outcome is unknown, as when it went into the connection to a dead silo.
func (s *store) depositInAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, child.StartWithin)
	defer cancel()

	var all errgroup.Group
	for i := range restartWallets {
		all.Go(func() error {
			for {
				if err := shop.GetWallet(s.client, shop.WalletID(i)).Deposit(ctx, 1); !errors.Is(err, grains.ErrUnknown) || ctx.Err() != nil {
					return err
				}
			}
		})
	}

	return all.Wait()
}

func (s *store) ownStart(ctx context.Context) (time.Duration, error) {
	i, err := s.choose(ctx, leadsNothing)
	if err != nil {
		return 0, err
	}
	if err := s.Silos[i].Stop(); err != nil {
		return 0, err
	}

	began := time.Now()
	err = s.Restart(ctx, i)
	return time.Since(began), err
}

// outage kills a silo, and starts it again: at once, or after the outage.
func (s *store) outage(ctx context.Context, is victim, atOnce bool) (took time.Duration, err error) {
	i, err := s.choose(ctx, is)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	s.Silos[i].Kill()
	var deposits errgroup.Group
	deposits.Go(func() error {
		defer func() { took = time.Since(began) }()
		return s.depositInAll(ctx)
	})

	if !atOnce {
		_ = deposits.Wait() // it says the same below
	}

	err = errors.Join(s.Restart(ctx, i), deposits.Wait())
	return took, err
}
