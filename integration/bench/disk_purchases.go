package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// This file has the last steps of bench disk, at the largest size. They compare the rate of purchases over 1,000 wallets
// ("hot") and over all wallets ("uniform") with that of release 811117a, and with that of PostgreSQL. disk.go has the
// method.

// buyAmong is one turn of purchases with any of so many wallets.
func (s *store) buyAmong(ctx context.Context, wallets int) (trade, error) {
	return s.load(ctx, diskClients, diskTurn, func(ctx context.Context, r *rand.Rand) (int64, error) {
		wallet := shop.WalletID(rand.IntN(wallets)) // r would pick the same ones in each round
		return shop.GetWallet(s.client, wallet).Buy(ctx, shop.ItemID(r.IntN(items)))
	})
}

func (b *bench) coldPurchases(ctx context.Context, g *grown) error {
	released, err := openStoreOf(ctx, b.Results, silos, b.releasedSilo())
	if err != nil {
		return err
	}
	defer released.discard()

	sides := []struct {
		name  string
		at    *store
		among int
		all   trades
	}{{name: "hot, " + baseRelease, at: released, among: wallets}, {name: "hot", at: g.store, among: wallets}, {name: "uniform", at: g.store, among: g.wallets}}

	for round := range 1 + diskRounds { // the first warms up
		b.Say("purchases, round %d of %d", round, diskRounds)
		for i := range sides {
			side := &sides[(round+i)%len(sides)]
			t, err := side.at.buyAmong(ctx, side.among)
			if err != nil {
				return fmt.Errorf("purchases, %s: %w", side.name, err)
			}

			if round > 0 {
				side.all = append(side.all, t)
			}
		}
	}

	s := &report.Section{Title: "purchases", Columns: tradeColumns("wallets", "purchases/s")}
	b.Sections = append(b.Sections, s)

	for _, side := range sides {
		s.Rows = append(s.Rows, side.all.row(side.name))
	}

	over := func(i int) (string, float64) {
		return fmt.Sprintf("purchases: %s ÷ %s", sides[i+1].name, sides[i].name), faster(sides[i+1].all, sides[i].all)
	}
	name, hot := over(0)
	b.AtLeast(name, hot, leastOfRelease)
	b.Figure(over(1))

	return nil
}

func (b *bench) besidePostgres(ctx context.Context, g *grown) (err error) {
	postgres, stop, err := b.startPeer(ctx, "postgres")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()

	b.Say("PostgreSQL gets %d wallets", g.wallets)
	if _, err := postgres.Ask(ctx, fmt.Sprintf(`{"Wallets": %d}`, g.wallets), 15*time.Minute); err != nil {
		return err
	}

	s := &report.Section{Title: "purchases with all wallets", Columns: tradeColumns("", "purchases/s")}
	all, err := b.inTurns(ctx, s, diskRounds, []load{
		{"silos", func(ctx context.Context) (trade, error) { return g.buyAmong(ctx, g.wallets) }},
		peerLoad(postgres, "statements", items, diskTurn),
	})
	if err != nil {
		return err
	}

	b.Sections = append(b.Sections, s)
	b.AtLeast("purchases: uniform ÷ PostgreSQL, statements", ratio(all[0].samples(), all[1].samples(), sample.perSecond), 1)
	return nil
}
