package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the parts of bench defaults that run transactions. Each part starts its own clusters, and checks their books
// after the last round: reading all grains between the rounds would be a load of its own, to which placement could react.

// variant is a way to run the application.
type variant struct {
	name     string
	build    int
	settings string
}

var (
	byDefault = variant{"default", currentBuild, defaultSettings}
	fixed     = variant{"FixedPlacement", currentBuild, fixedSettings}
	released  = variant{defaultsRelease, releasedBuild, defaultSettings}
)

// workload is a load whose duration varies.
type workload struct {
	name  string
	moves bool // whether it is the first on a cluster that may move its grains, and so needs the whole warm-up
	run   func(context.Context, time.Duration) (trade, error)
}

// withStores calls measure with a cluster of n silos for each variant, and then checks their books.
func (b *defaultsBench) withStores(ctx context.Context, n int, variants []variant, measure func([]*store) error) error {
	var stores []*store
	for _, v := range variants {
		b.Say("%d silos start: %s", n, v.name)
		s, err := openStoreOf(ctx, b.Results, n, b.launch(v.build, roleSilo, v.settings))
		if err != nil {
			return fmt.Errorf("%s: %w", v.name, err)
		}
		defer s.discard()

		stores = append(stores, s)
	}

	if err := measure(stores); err != nil {
		return err
	}

	for i, s := range stores {
		if s.bought == 0 {
			continue
		}

		if err := s.checkBooks(ctx); err != nil {
			return fmt.Errorf("%s: %w", variants[i].name, err)
		}
	}

	return nil
}

// compare warms the workloads up, and lets them take turns. Each turn follows a short run that is not measured, because its
// cluster has been idle during the other turns.
func (b *defaultsBench) compare(ctx context.Context, title, rate string, turn time.Duration, workloads ...workload) ([]trades, error) {
	var loads []load
	for _, w := range workloads {
		warmUp := turn
		if w.moves {
			warmUp = b.warmUp
		}

		b.Say("%s warms up", w.name)
		if _, err := w.run(ctx, warmUp); err != nil {
			return nil, fmt.Errorf("%s, warming up: %w", w.name, err)
		}

		loads = append(loads, load{w.name, func(ctx context.Context) (trade, error) {
			if _, err := w.run(ctx, turn/6); err != nil {
				return trade{}, err
			}

			return w.run(ctx, turn)
		}})
	}

	section := b.Section(title, tradeColumns("", rate), "All processes share this machine's cores and disk.")
	all, err := b.inTurns(ctx, section, b.txnPlan.rounds, loads)
	if err != nil {
		return nil, err
	}

	for i, w := range workloads {
		b.Figure(w.name+", "+rate, all[i].perSecond())
	}

	return all, nil
}

// transfers gives the uniform load a default cluster of its own. Otherwise it would gain from moves that the skewed load causes.
func (b *defaultsBench) transfers(ctx context.Context) error {
	const skew = 1.5

	return b.withStores(ctx, silos, []variant{released, fixed, byDefault, byDefault}, func(stores []*store) error {
		for _, s := range stores {
			err := split(b.accounts, func(i int) error { return shop.GetAccount(s.client, shop.AccountID(i)).Credit(ctx, deposit) })
			if err != nil {
				return err
			}
		}

		title := fmt.Sprintf("transfers without a plan, among %d accounts by %d clients", b.accounts, bankClients)
		all, err := b.compare(ctx, title, "transfers/s", b.turn,
			b.transferring(stores[0], released, 0), b.transferring(stores[1], fixed, 0), b.transferring(stores[1], fixed, skew),
			b.transferring(stores[2], byDefault, 0), b.transferring(stores[3], byDefault, skew))
		if err != nil {
			return err
		}

		for _, s := range stores {
			if err := s.checkAccounts(ctx, b.accounts); err != nil {
				return err
			}
		}

		release := all[0]
		uniform := all[3]
		skewed := all[4]
		b.AtLeast("Zipf 1.5 ÷ uniform (goal: 1)", faster(skewed, uniform), 0.9)
		b.AtLeast("uniform ÷ "+defaultsRelease+" (goal: 2.5)", faster(uniform, release), 1.7)
		return nil
	})
}

func (b *defaultsBench) transferring(s *store, v variant, skew float64) workload {
	name := v.name + ", uniform"
	if skew > 0 {
		name = fmt.Sprint(v.name, ", Zipf ", skew)
	}

	accounts := newZipf(b.accounts, skew)
	return workload{name, v == byDefault, func(ctx context.Context, d time.Duration) (trade, error) {
		return s.load(ctx, bankClients, d, func(ctx context.Context, r *rand.Rand) (int64, error) {
			ids := accounts.draw(r, transferSize)
			return shop.GetAccount(s.client, ids[0]).Transfer(ctx, price, ids[1:])
		})
	}}
}

func (b *defaultsBench) purchases(ctx context.Context) (err error) {
	peer, stop, err := b.startPeer(ctx, "quorum")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()

	postgres := workload{name: "PostgreSQL with two standbys", run: func(ctx context.Context, d time.Duration) (trade, error) {
		return peerLoad(peer, "function", items, d).turn(ctx)
	}}

	return b.withStores(ctx, silos, []variant{released, fixed, byDefault}, func(stores []*store) error {
		title := fmt.Sprintf("purchases of %d items by %d clients", items, peerClients)
		all, err := b.compare(ctx, title, "purchases/s", b.turn,
			postgres, purchasing(stores[0], released, false), purchasing(stores[1], fixed, false), purchasing(stores[2], byDefault, false))
		if err != nil {
			return err
		}

		standbys := all[0]
		release := all[1]
		spread := all[2]
		usual := all[3]
		b.AtLeast("default ÷ "+defaultsRelease+" (goal: 2.3)", faster(usual, release), 1.7)
		b.AtLeast("default ÷ PostgreSQL with two standbys (goal: 3)", faster(usual, standbys), 1.15)
		b.Figure("FixedPlacement ÷ "+defaultsRelease+" (goal: 1)", faster(spread, release))
		return nil
	})
}

// purchasesByClients has no bars. It measures the figures of docs/performance.md for one client and for many.
func (b *defaultsBench) purchasesByClients(ctx context.Context) error {
	variants := []variant{fixed, byDefault}
	sizes := []struct{ clients, items int }{{manyClients, items}, {manyClients, 1}, {1, items}}

	return b.withStores(ctx, silos, variants, func(stores []*store) error {
		var workloads []workload
		for _, size := range sizes {
			for i, v := range variants {
				workloads = append(workloads, workload{
					name:  fmt.Sprintf("%s, clients: %d, items: %d", v.name, size.clients, size.items),
					moves: v == byDefault && size == sizes[0],
					run: func(ctx context.Context, d time.Duration) (trade, error) {
						return stores[i].buy(ctx, size.clients, size.items, d)
					},
				})
			}
		}

		_, err := b.compare(ctx, "purchases by one client and by many", "purchases/s", b.turn*2/3, workloads...)
		return err
	})
}

// purchasing is a workload that also measures the CPU time of the busiest silo.
func purchasing(s *store, v variant, heavy bool) workload {
	buy := shop.Wallet.Buy
	if heavy {
		buy = shop.Wallet.BuyHeavy
	}

	return workload{v.name, v == byDefault, func(ctx context.Context, d time.Duration) (trade, error) {
		before, err := s.cpuBySilo()
		if err != nil {
			return trade{}, err
		}

		t, err := s.load(ctx, peerClients, d, func(ctx context.Context, r *rand.Rand) (int64, error) {
			return buy(shop.GetWallet(s.client, shop.WalletID(r.IntN(wallets))), ctx, shop.ItemID(r.IntN(items)))
		})
		s.bought += t.commits
		if err != nil {
			return t, err
		}

		after, err := s.cpuBySilo()
		for i := range after {
			t.busiest = max(t.busiest, float64(after[i]-before[i])/float64(t.commits))
		}

		return t, err
	}}
}

// cpuBySilo returns the CPU time that each silo has used.
func (s *store) cpuBySilo() ([]time.Duration, error) {
	var all []time.Duration
	for _, silo := range s.Silos {
		used, known := silo.CPU()
		if !known {
			return nil, errors.New("cannot read the CPU time of a silo: it has ended, or this system does not report it")
		}

		all = append(all, used)
	}

	return all, nil
}

// busiestSilo checks that the default does not overload one of n silos. On separate machines, the busiest silo would limit
// the throughput.
func (b *defaultsBench) busiestSilo(n int, heavy bool) func(context.Context) error {
	title := fmt.Sprintf("purchases on %d silos", n)
	if heavy {
		title = "heavy " + title
	}

	return func(ctx context.Context) error {
		return b.withStores(ctx, n, []variant{fixed, byDefault}, func(stores []*store) error {
			all, err := b.compare(ctx, title, "purchases/s", b.turn, purchasing(stores[0], fixed, heavy), purchasing(stores[1], byDefault, heavy))
			if err != nil {
				return err
			}

			busiest := func(t trade) float64 { return t.busiest }
			spread := stats.Of(all[0], busiest)
			usual := stats.Of(all[1], busiest)
			b.AtMost("the busiest silo's CPU per purchase ÷ FixedPlacement", stats.Ratio(usual, spread), 1.1)
			return nil
		})
	}
}

// loneSagas compares the latency of both sagas with that of a purchase, for one client.
func (b *defaultsBench) loneSagas(ctx context.Context) error {
	s, err := openErrands(ctx, b.Results, silos, b.launch(currentBuild, roleErrands, defaultSettings))
	if err != nil {
		return err
	}
	defer s.discard()

	sagas := &sagaBench{store: s}
	workloads := []workload{{"a purchase", true, func(ctx context.Context, d time.Duration) (trade, error) { return s.buy(ctx, 1, items, d) }}}
	for _, way := range sagaWays {
		workloads = append(workloads, workload{name: way, run: func(ctx context.Context, d time.Duration) (trade, error) {
			return sagas.running(way, 1, d).turn(ctx) // checks the accounts
		}})
	}

	all, err := b.compare(ctx, "sagas of three steps, and purchases, with one client", "per second", b.turn/3, workloads...)
	if err != nil {
		return err
	}

	for i, way := range sagaWays {
		b.AtMost("latency of "+way+" ÷ a purchase (goal: 4)", ratio(all[i+1].samples(), all[0].samples(), p50), 5.5)
	}

	return s.checkBooks(ctx)
}
