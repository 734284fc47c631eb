package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/integration/bench/internal/capacity"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// This file has bench txn. Its part purchases compares purchases with bare saves on the same three silo processes, with one
// client and with many. The type load and inTurns, which lets loads take turns, also serve the other benchmarks of transactions.

// manyClients keep three silos busy.
const manyClients = 256

// txnPlan is how long transactions are measured.
type txnPlan struct {
	rounds   int
	turn     time.Duration
	accounts int // of SmallBank
}

var (
	fullTxn  = txnPlan{rounds: 3, turn: 4 * time.Second, accounts: 10_000}
	shortTxn = txnPlan{rounds: 1, turn: 500 * time.Millisecond, accounts: 500}
)

var txnBenchmark = report.Benchmark{
	Name: "bench txn", Results: "txn.json",
	About: "Measures purchases, reads and SmallBank on three silo processes, against their bars; three minutes.",
	Parts: func(r *report.Run) []report.Part {
		b := newBench(r)
		p := report.Plan(r, fullTxn, shortTxn)
		return []report.Part{
			b.onStore("purchases", b.purchaseBars, p),
			b.onStore("SmallBank", b.smallBank, p),
			{Name: "capacity", Measure: func(context.Context) error { return capacity.Bars(&r.Report, r.Short, r.Progress) }},
		}
	},
}

// onStore is a part with a cluster of its own.
func (b *bench) onStore(name string, measure func(context.Context, *store, txnPlan) error, p txnPlan) report.Part {
	return report.Part{Name: name, Measure: func(ctx context.Context) error {
		s, err := openStore(ctx, b.Results)
		if err != nil {
			return err
		}
		return errors.Join(measure(ctx, s, p), s.close())
	}}
}

// load is one way to keep a system busy for a turn.
type load struct {
	name string
	turn func(context.Context) (trade, error)
}

// inTurns lets loads take turns, adds a row for each, and returns their rounds.
func (b *bench) inTurns(ctx context.Context, s *report.Section, rounds int, loads []load) ([]trades, error) {
	all := make([]trades, len(loads))
	for round := range rounds {
		for i, l := range loads {
			b.Say("%s, round %d of %d", l.name, round+1, rounds)
			t, err := l.turn(ctx)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", l.name, err)
			}

			all[i] = append(all[i], t)
		}
	}

	for i, l := range loads {
		s.Rows = append(s.Rows, all[i].row(l.name))
	}

	return all, nil
}

func (s *store) buying(name string, clients, among int, d time.Duration) load {
	return load{name, func(ctx context.Context) (trade, error) { return s.trade(ctx, clients, among, d) }}
}

const txnNote = "Strict serializable. A majority of three replicas has synced before the answer, all on this machine's disk."

func (b *bench) purchaseBars(ctx context.Context, s *store, p txnPlan) error {
	section := &report.Section{
		Title:   fmt.Sprintf("purchases: debit one of %d wallets, take an item, insert an order", wallets),
		Columns: tradeColumns("", "blocks/s"),
		Notes:   []string{txnNote, "Money, stock and orders are compared after each turn."},
	}

	reading := func(ctx context.Context, r *rand.Rand) (int64, error) {
		_, err := shop.GetWallet(s.client, shop.WalletID(r.IntN(wallets))).Purse(ctx)
		return 1, err
	}

	saving := func(ctx context.Context, r *rand.Rand) (int64, error) {
		return 1, shop.GetSheet(s.client, r.Int64N(wallets)).Save(ctx, 1)
	}
	all, err := b.inTurns(ctx, section, p.rounds, []load{
		s.buying(fmt.Sprintf("%d items, 1 client", items), 1, items, p.turn),
		s.buying(fmt.Sprintf("%d items, %d clients", items, manyClients), manyClients, items, p.turn),
		s.buying(fmt.Sprintf("1 item, %d clients", manyClients), manyClients, 1, p.turn),
		{"reading a wallet, 1 client", func(ctx context.Context) (trade, error) { return s.load(ctx, 1, p.turn, reading) }},
		{fmt.Sprintf("reading a wallet, %d clients", manyClients), func(ctx context.Context) (trade, error) {
			return s.load(ctx, manyClients, p.turn, reading)
		}},
		{"a bare save, 1 client", func(ctx context.Context) (trade, error) { return s.load(ctx, 1, p.turn, saving) }},
		{fmt.Sprintf("a bare save, %d clients", manyClients), func(ctx context.Context) (trade, error) {
			return s.load(ctx, manyClients, p.turn, saving)
		}},
	})
	if err != nil {
		return err
	}

	b.Sections = append(b.Sections, section)

	// A bare save is one call that stores one value as durably. A purchase stores three. On one item it may be half as fast.
	loneSave, saves := all[5].samples(), all[6].samples()
	b.AtLeast(fmt.Sprintf("purchases over %d items ÷ bare saves", items), ratio(all[1].samples(), saves, sample.perSecond), 0.33)
	b.AtLeast("purchases of one hot item ÷ bare saves", ratio(all[2].samples(), saves, sample.perSecond), 0.17)
	b.AtMost("p50 at one client: a purchase ÷ a bare save", ratio(all[0].samples(), loneSave, p50), 3)
	b.Figure("silos' CPU a purchase, ms", all[1].median(trade.cost)/1e6)
	b.Figure("blocks that only read, a second", all[4].perSecond())

	return nil
}
