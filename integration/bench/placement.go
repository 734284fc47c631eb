package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// This file has bench placement, which measures what placing grains with their ledger gains over spreading them. Four
// clusters take turns at purchases and at SmallBank's transfers. The last part kills the ledger's leader in two of them, and
// compares the outages.

// placementRelease is release 0.4, over which the bars require a gain.
const placementRelease = "2c29b50"

// placement is one run that compares equals: one silo with one PostgreSQL, and three with PostgreSQL and two standbys.
type placement struct {
	*bench
	txnPlan
	// Three silos with spread grains, three with the grains at the ledger, one silo, and three of placementRelease.
	spread, placed, alone, released *store
}

var placementBenchmark = report.Benchmark{
	Name: "bench placement", Results: "placement.json",
	About: "Measures grains with the ledger beside spread grains, PostgreSQL and " + placementRelease + "; four minutes. It requires -tags faults.",
	Parts: func(r *report.Run) []report.Part {
		p := &placement{bench: newBench(r), txnPlan: txnPlan{rounds: report.Plan(r, 7, 1), turn: 1500 * time.Millisecond, accounts: fullTxn.accounts}}
		return []report.Part{
			{Measure: p.open},
			{Name: "allocations", Measure: p.allocations},
			{Name: "purchases", Measure: p.purchases},
			{Name: "transfers", Measure: p.transfers},
			{Name: "outage", Measure: p.outages},
		}
	},
}

func (p *placement) open(ctx context.Context) (err error) {
	if err := errors.Join(tuning.Set("LaneTime=0"), tuning.Set("")); err != nil { // fails in a build without the tag
		return err
	}

	shopSilo, err := p.buildShopSilo(ctx, placementRelease)
	if err != nil {
		return err
	}

	p.Cleanup(func() {
		for _, s := range []*store{p.spread, p.placed, p.alone, p.released} {
			s.discard()
		}
	})

	p.Say("four clusters start")
	p.spread, err = openStoreOf(ctx, p.Results, silos, tunedSilo(roleSilo, 0, ""))
	if err != nil {
		return err
	}

	p.placed, err = openStoreOf(ctx, p.Results, silos, tunedSilo(rolePlaced, 0, ""))
	if err != nil {
		return err
	}

	p.alone, err = openStoreOf(ctx, p.Results, 1, tunedSilo(roleSilo, 0, ""))
	if err != nil {
		return err
	}

	p.released, err = openStoreOf(ctx, p.Results, silos, rig.Program([]string{shopSilo, child.Serve}, "silo"))
	return err
}

// allocations compares only two clusters. With more, each would be idle for long enough to pack its variables, and its turn
// would count their unpacking.
func (p *placement) allocations(ctx context.Context) error {
	all, err := p.compare(ctx, "purchases whose allocations are counted", "purchases/s", []load{
		p.counted(p.spread, "three silos, spread"), p.counted(p.released, "three silos of "+placementRelease),
	})
	if err != nil {
		return err
	}

	spread, released := all[0], all[1]
	allocations := func(t trade) float64 { return t.allocations }
	p.Figure("allocations per purchase, spread", spread.median(allocations))
	p.AtMost("the same ÷ "+placementRelease+" (goal: 0.4)", spread.median(allocations)/released.median(allocations), 0.7)

	return nil
}

// counted is a load of purchases that also counts the allocations of the silos.
func (p *placement) counted(s *store, name string) load {
	return load{name, func(ctx context.Context) (trade, error) {
		before, err := s.tuneAndCount(ctx, "")
		if err != nil {
			return trade{}, err
		}

		t, err := s.buy(ctx, peerClients, items, p.turn)
		if err != nil {
			return t, err
		}

		after, err := s.tuneAndCount(ctx, "")
		t.allocations = float64(after-before) / float64(t.commits)
		return t, cmp.Or(err, s.checkBooks(ctx))
	}}
}

// compare lets loads take turns, after a turn that warms each up.
func (p *placement) compare(ctx context.Context, title, rate string, loads []load) ([]trades, error) {
	if _, err := p.inTurns(ctx, &report.Section{}, 1, loads); err != nil {
		return nil, err
	}

	section := &report.Section{Title: title, Columns: tradeColumns("", rate), Notes: []string{"All processes share this machine's cores and disk."}}
	all, err := p.inTurns(ctx, section, p.txnPlan.rounds, loads)
	if err == nil {
		p.Sections = append(p.Sections, section)
	}

	return all, err
}

// faster is the rate of a divided by that of b: the median of the rounds' ratios.
func faster(a, b trades) float64 { return ratio(a.samples(), b.samples(), sample.perSecond) }

func (p *placement) purchases(ctx context.Context) (err error) {
	var peers []load
	for _, name := range []string{"postgres", "quorum"} {
		peer, stop, failed := p.startPeer(ctx, name)
		if failed != nil {
			return failed
		}
		defer func() { err = errors.Join(err, stop()) }()

		peers = append(peers, peerLoad(peer, "function", items, p.turn))
	}

	peers[1].name += ", two standbys"
	all, err := p.compare(ctx, fmt.Sprintf("purchases of %d items by %d clients", items, peerClients), "purchases/s", []load{
		p.alone.buying("one silo", peerClients, items, p.turn), peers[0], peers[1],
		p.placed.buying("three silos, with the ledger", peerClients, items, p.turn),
		p.spread.buying("three silos, spread", peerClients, items, p.turn),
		p.released.buying("three silos of "+placementRelease, peerClients, items, p.turn),
	})
	if err != nil {
		return err
	}

	alone := all[0]
	postgres := all[1]
	standbys := all[2]
	placed := all[3]
	spread := all[4]
	released := all[5]
	p.AtLeast("purchases, with the ledger ÷ spread (goal: 2.5)", faster(placed, spread), 1.4)
	p.Figure("purchases, with the ledger ÷ PostgreSQL with two standbys (goal: 3)", faster(placed, standbys))
	p.Figure("purchases, spread ÷ PostgreSQL with two standbys (goal: 1.5)", faster(spread, standbys))
	p.AtMost("p99, with the ledger ÷ PostgreSQL with two standbys", ratio(placed.samples(), standbys.samples(), p99), 1)
	p.AtLeast("purchases, one silo ÷ one PostgreSQL (goal: 4)", faster(alone, postgres), 1.5)
	p.AtLeast("purchases, spread ÷ "+placementRelease+" (goal: 1)", faster(spread, released), leastOfRelease)
	p.Figure("purchases, three spread silos ÷ one PostgreSQL", faster(spread, postgres))

	return nil
}

// transferring is a load of SmallBank without a plan, under a choice of tunings.
func (p *placement) transferring(s *store, name string, skew float64, choice string) load {
	z := newZipf(p.accounts, skew)
	return load{name, func(ctx context.Context) (trade, error) {
		if s != p.released {
			if err := s.tune(ctx, choice); err != nil {
				return trade{}, err
			}
		}

		return s.load(ctx, bankClients, p.turn, func(ctx context.Context, r *rand.Rand) (int64, error) {
			ids := z.draw(r, transferSize)
			return shop.GetAccount(s.client, ids[0]).Transfer(ctx, price, ids[1:])
		})
	}}
}

// transfers compares skewed transfers, which often collide, with uniform ones. The loads called "no lane" have serial execution
// of colliding transactions turned off.
func (p *placement) transfers(ctx context.Context) error {
	const skew = 1.5
	stores := []*store{p.placed, p.alone, p.spread, p.released}
	for _, s := range stores {
		if err := split(p.accounts, func(i int) error { return shop.GetAccount(s.client, shop.AccountID(i)).Credit(ctx, deposit) }); err != nil {
			return err
		}
	}

	local := []string{"with the ledger", "one silo"}
	var loads []load
	for i, name := range local {
		loads = append(loads, p.transferring(stores[i], name+", uniform, no lane", 0, "LaneTime=0"),
			p.transferring(stores[i], name+", uniform", 0, ""), p.transferring(stores[i], name+", Zipf 1.5", skew, ""))
	}

	loads = append(loads, p.transferring(p.spread, "spread, Zipf 1.5", skew, ""),
		p.transferring(p.spread, "spread, uniform", 0, ""), p.transferring(p.released, placementRelease+", uniform", 0, ""))
	all, err := p.compare(ctx, fmt.Sprintf("transfers without a plan, among %d accounts by %d clients", p.accounts, bankClients), "transfers/s", loads)
	for i := 0; i < len(stores) && err == nil; i++ {
		err = stores[i].checkAccounts(ctx, p.accounts)
	}

	if err != nil {
		return err
	}

	for i, name := range local {
		without := all[3*i]
		with := all[3*i+1]
		skewed := all[3*i+2]
		p.AtLeast(name+": Zipf 1.5 ÷ the faster uniform (goal: 0.95)", min(faster(skewed, without), faster(skewed, with)), 0.5)
		p.AtMost(name+": Zipf 1.5, tries", 1+skewed.median(trade.aborts), 1.1)
	}

	p.Figure("spread: Zipf 1.5 ÷ uniform", faster(all[6], all[7]))
	p.AtLeast("uniform transfers, spread ÷ "+placementRelease+" (goal: 1.5)", faster(all[7], all[8]), 1.15)
	return nil
}

// outages comes last: the clusters lack a silo afterwards.
func (p *placement) outages(ctx context.Context) error {
	placed, err := p.outage(ctx, p.placed)
	if err != nil {
		return err
	}

	spread, err := p.outage(ctx, p.spread)
	if err != nil {
		return err
	}

	p.Figure("outage when the leader's silo is killed, spread, s", spread.Seconds())
	p.AtMost("the same, with the ledger ÷ spread (goal: 1)", float64(placed)/float64(spread), 1.5)
	return nil
}

// outage kills the silo that leads the ledger, and returns the longest time that a client then needs for a purchase, with its retries.
func (p *placement) outage(ctx context.Context, s *store) (time.Duration, error) {
	const during = 8 * time.Second
	p.Say("the leader's silo is killed")
	status, err := s.client.Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return 0, err
	}

	leader := slices.IndexFunc(s.Silos, func(silo *child.Process) bool { return silo.Ready == status.LedgerLeader })
	if leader < 0 {
		return 0, errors.New("no silo leads the ledger")
	}
	defer time.AfterFunc(time.Second, s.Silos[leader].Kill).Stop()

	t, err := s.load(ctx, peerClients, during, func(ctx context.Context, r *rand.Rand) (int64, error) {
		wallet := shop.GetWallet(s.client, shop.WalletID(r.IntN(wallets)))
		item := shop.ItemID(r.IntN(items))
		for {
			if tries, err := wallet.Buy(ctx, item); err == nil || ctx.Err() != nil {
				return tries, err
			}
		}
	})
	if err != nil {
		return 0, err
	}

	return slices.Max(t.latencies), nil
}
