package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// This file has store, the cluster on which this package measures transactions, and the part purchase. That part lets 1 and then
// 64 clients buy on three silo processes. Its figures count only if money, stock and orders add up after each round: see
// conserve.go.

const (
	silos   = 3
	wallets = 1000
	items   = 100
	deposit = 1_000_000_000 // a wallet's, and the pieces of an item: more than anybody can spend
	price   = 7
)

var purchaseClients = []int{1, 64}

// store is a running cluster with the shop in it.
type store struct {
	*rig.Processes
	client *cluster.Client
	bought int64 // purchases that are known to have committed, since it was opened
}

// openStore starts three silos with directories of their own, connects, and fills the wallets and the stock of items.
func openStore(ctx context.Context, results string) (*store, error) {
	return openStoreOf(ctx, results, silos, plainSilo)
}

// openStoreOf is openStore with other silos.
func openStoreOf(ctx context.Context, results string, n int, launch rig.Launch) (_ *store, err error) {
	s := &store{}

	// Beside the results, not in the system's directory for temporary files: that may be memory.
	s.Processes, err = rig.Spawn(ctx, n, results, launch)
	if err != nil {
		return nil, err
	}

	s.client, err = connect(ctx, s.Join, "")
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}

	bounded, cancel := context.WithTimeout(ctx, child.StartWithin)
	defer cancel()

	err = split(wallets, func(i int) error {
		return shop.GetWallet(s.client, shop.WalletID(i)).Deposit(bounded, deposit)
	})
	err = errors.Join(err, split(items, func(i int) error {
		return shop.GetItem(s.client, shop.ItemID(i)).Put(bounded, deposit, price)
	}))
	if err != nil {
		return nil, errors.Join(err, s.close())
	}

	return s, nil
}

func (s *store) close() error { return errors.Join(s.client.Close(), s.Close()) }

// discard is a quick close. S may be nil.
func (s *store) discard() {
	if s != nil {
		_ = s.client.Close() // nothing of this cluster counts any more
		s.Discard()
	}
}

// tune gives another choice of tunings to silos that tunedSilo has launched.
func (s *store) tune(ctx context.Context, choice string) error {
	_, err := s.tuneAndCount(ctx, choice)
	return err
}

// tuneAndCount is tune, and returns how many allocations the silos have made so far. The command shopsilo answers it too.
func (s *store) tuneAndCount(ctx context.Context, choice string) (allocations uint64, _ error) {
	for _, p := range s.Silos {
		var one uint64
		if err := p.AskJSON(ctx, choice, &one, child.StartWithin); err != nil {
			return 0, err
		}
		allocations += one
	}

	return allocations, nil
}

// trade lets clients buy from the first so many items for a while, and checks the books.
func (s *store) trade(ctx context.Context, clients, among int, d time.Duration) (trade, error) {
	t, err := s.buy(ctx, clients, among, d)
	if err != nil {
		return t, err
	}
	return t, s.checkBooks(ctx)
}

// buy is trade without the check.
func (s *store) buy(ctx context.Context, clients, among int, d time.Duration) (trade, error) {
	t, err := s.load(ctx, clients, d, func(ctx context.Context, r *rand.Rand) (int64, error) {
		return shop.GetWallet(s.client, shop.WalletID(r.IntN(wallets))).Buy(ctx, shop.ItemID(r.IntN(among)))
	})
	s.bought += t.commits
	return t, err
}

func (s *store) checkBooks(ctx context.Context) error {
	books, err := s.books(ctx)
	if err != nil {
		return fmt.Errorf("read the books: %w", err)
	}
	if err := books.check(); err != nil {
		return fmt.Errorf("the run is thrown away: %w", err)
	}

	return nil
}

// split runs f(0) to f(n-1) in 64 goroutines.
func split(n int, f func(i int) error) error {
	return rig.Each(context.Background(), n, 64, func(_ context.Context, i int) error { return f(i) })
}

// purchases measures what a transaction over two grains and a variable costs.
func (b *bench) purchases(ctx context.Context) (err error) {
	b.Say("purchase: three silos start")
	open, err := openStore(ctx, b.Results)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, open.close()) }()

	s := &report.Section{
		Title:   fmt.Sprintf("purchase: %d silo processes; debit one of %d wallets, take one of %d items, insert an order", silos, wallets, items),
		Columns: tradeColumns("clients", "purchases/s"),
		Notes: []string{
			"Isolation: strict serializable. Durability: fsync on most of three replicas before the answer, all on this machine's disk.",
			"Clients are goroutines of one client process, each with one purchase under way. Aborts are tries that were undone and made again.",
			"The silos' CPU holds what they do in the background too, of which one client's commits have to bear more.",
			"After each round money, stock and orders are compared; a run in which they differ is thrown away.",
		},
	}

	found := &report.Report{} // counts only once everything is known to be conserved
	for _, clients := range purchaseClients {
		var all trades
		for round := range b.plan.purchaseRounds {
			b.Say("purchase, clients: %d, round %d of %d", clients, round+1, b.plan.purchaseRounds)
			t, err := open.trade(ctx, clients, items, b.plan.purchase)
			if errors.As(err, new(*notConserved)) {
				b.Require(conservation, 0, report.None, false)
			}

			if err != nil {
				return err
			}

			all = append(all, t)
		}

		figures(found, s, clients, all)
	}

	b.Bars = append(b.Bars, found.Bars...)
	b.Require(conservation, 1, report.None, true)
	b.Sections = append(b.Sections, s)

	return nil
}

// conservation is the bar that every run of purchases must meet for its figures to count.
const conservation = "purchases conserve money, stock and orders"

// figures adds what rounds with so many clients have shown.
func figures(r *report.Report, s *report.Section, clients int, all trades) {
	s.Rows = append(s.Rows, all.row(fmt.Sprint(clients)))
	title := func(rest string) string { return fmt.Sprintf("purchase, clients %d: %s", clients, rest) }
	r.Figure(title("purchases/s"), all.perSecond())
	r.Figure(title("p50, ms"), all.samples().median(p50)/1e6)
	r.Figure(title("p99, ms"), all.samples().median(p99)/1e6)
	r.Figure(title("p999, ms"), all.samples().median(p999)/1e6)
	r.Figure(title("aborts a commit"), all.median(trade.aborts))

	if cost := all.median(trade.cost); cost > 0 {
		r.Figure(title("silos' CPU a commit, ms"), cost/1e6)
	}
}
