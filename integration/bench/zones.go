package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// This file has bench zones: one cluster of six silo processes, in three zones that relays put 80 ms apart. The part purchase
// measures how many round trips the distance adds to a lone purchase, beside the same cluster without delay. The part loss kills
// the leaders' region, and checks that transactions commit again and that no acknowledged purchase is lost.

const (
	roleZoned = "zoned"
	// regionTrip is the round trip between any two regions.
	regionTrip = 80 * time.Millisecond
	// homeRegion has the leaders and the client.
	homeRegion = "a"
)

// regionOf has the region of each silo.
var regionOf = []string{homeRegion, homeRegion, "b", "b", "c", "c"}

// zones is one run with a cluster over three regions.
type zones struct {
	*bench
	turn    time.Duration
	distant *store
	trip    func() time.Duration // that the relays of distant have really added
}

var zonesBenchmark = report.Benchmark{
	Name: "bench zones", Results: "zones.json",
	About: "Measures a purchase in a cluster over three regions, and the loss of the leaders' region; two minutes. It requires Linux.",
	Parts: func(r *report.Run) []report.Part {
		z := &zones{bench: newBench(r), turn: report.Plan(r, 4*time.Second, time.Second)}
		return []report.Part{{Measure: z.open}, {Name: "purchase", Measure: z.lonePurchase}, {Name: "loss", Measure: z.loss}}
	},
}

// serveZoned is a silo whose fourth argument is its zone. It waits for a line first: the relays must know its process.
func serveZoned(ctx context.Context, p *child.Parent) error {
	if len(p.Args) != 4 {
		return errors.New("the role takes Listen, Join, DataDir and Zone")
	}
	if _, err := p.Hear(ctx); err != nil {
		return err
	}

	c := silo.Config{Grains: shop.WithLedger(), Zone: p.Args[3], LeaderZone: homeRegion, DistantZones: true, Logger: p.Logger(slog.LevelError)}
	return rig.Serve(ctx, p, c, func(_ context.Context, s *silo.Silo) error {
		p.Tell(s.Addr())
		return nil
	})
}

func (z *zones) open(ctx context.Context) (err error) {
	z.Say("six silos start in three regions")
	z.distant, z.trip, err = z.openRegions(ctx, regionTrip)
	if err != nil {
		return err
	}

	return z.distant.awaitHome(ctx)
}

// awaitHome waits until the home region leads both logs, and no slot moves.
func (s *store) awaitHome(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	for backoff.Sleep(ctx, 250*time.Millisecond) {
		r, err := s.client.Inspect(ctx, cluster.Inspection{})
		if err != nil {
			return err
		}

		unsettled := func(m cluster.SiloReport) bool {
			return m.Moving > 0 || m.Zone != homeRegion && (m.Leads || m.LeadsLedger)
		}
		if r.Healthy() && len(r.Troubles) == 0 && !slices.ContainsFunc(r.Silos, unsettled) {
			return nil
		}
	}

	return fmt.Errorf("the leaders have not come to region %s: %w", homeRegion, context.Cause(ctx))
}

func (s *store) buyAny(ctx context.Context, r *rand.Rand) (int64, error) {
	return shop.GetWallet(s.client, shop.WalletID(r.IntN(wallets))).Buy(ctx, shop.ItemID(r.IntN(items)))
}

func (z *zones) lonePurchase(ctx context.Context) error {
	z.Say("six silos start without delay")
	near, _, err := z.openRegions(ctx, 0)
	if err != nil {
		return err
	}
	defer near.Kill() // it would take processors from the next part

	if err := near.awaitHome(ctx); err != nil {
		return err
	}

	buying := func(name string, s *store) load {
		return load{name, func(ctx context.Context) (trade, error) {
			t, err := s.load(ctx, 1, z.turn, s.buyAny)
			s.bought += t.commits
			return t, err
		}}
	}

	section := &report.Section{
		Title:   "purchases of one client in the leaders' region, with two silos in each of three regions",
		Columns: tradeColumns("round trip", "purchases/s"),
	}

	all, err := z.inTurns(ctx, section, 3, []load{buying("none", near), buying(regionTrip.String(), z.distant)})
	if err != nil {
		return err
	}

	for _, s := range []*store{near, z.distant} {
		books, err := s.books(ctx)
		if err != nil {
			return err
		}
		if err := books.check(); err != nil {
			return err
		}
	}

	section.Notes = []string{fmt.Sprintf("The grains are with their ledger. Both clusters use relays, whose round trip was really %v.", z.trip())}
	z.Sections = append(z.Sections, section)
	added := func(figure func(sample) float64) float64 {
		return (all[1].samples().median(figure) - all[0].samples().median(figure)) / float64(regionTrip)
	}

	if all[1].samples().median(p50) < float64(regionTrip) {
		return errors.New("a purchase took less than a round trip: the delay has no effect")
	}

	z.AtMost("a lone purchase, round trips more than without delay: mean", added(func(s sample) float64 { return 1e9 / s.perSecond() }), 1.3)
	z.AtMost("the same, p50", added(p50), 1.3)
	return nil
}

// loss kills the silos of the home region while clients buy, and checks the books. It comes last: the silos stay dead.
func (z *zones) loss(ctx context.Context) error {
	const clients, during = 8, 18 * time.Second
	z.Say("the leaders' region is lost")
	s := z.distant
	var lost atomic.Pointer[time.Time]
	var outage atomic.Int64 // until a purchase that began after the loss has committed
	defer time.AfterFunc(time.Second, func() {
		s.Silos[:2].Kill()
		lost.Store(new(time.Now()))
	}).Stop()

	t, err := s.load(ctx, clients, during, func(ctx context.Context, r *rand.Rand) (int64, error) {
		since := lost.Load()
		tries, err := s.buyAny(ctx, r)
		if err == nil && since != nil {
			outage.CompareAndSwap(0, int64(time.Since(*since)))
		}

		return tries, err
	})
	if err != nil {
		return err
	}

	s.bought += t.commits
	books, err := s.books(ctx)
	if err != nil {
		return err
	}

	took := time.Duration(outage.Load())
	z.Require("after the loss of that region, blocks commit again: s", took.Seconds(), "at all", took > 0)
	err = books.check()
	if err != nil {
		z.Say("%v", err)
	}

	z.Require("acknowledged purchases, of which none is lost", float64(s.bought), "all kept", err == nil)
	return nil
}
