package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// This file has the part SmallBank of bench txn, which measures how contention lowers the rate of transactions. Each transaction
// moves money from one account to three others. Accounts are drawn from a Zipf distribution, so a higher skew makes more
// transactions collide. Each skew runs with plain transactions, and with planned ones, which name their accounts beforehand.

const (
	bankClients = 64
	// transferSize is how many accounts take part in a transfer.
	transferSize = 4
)

// skews are Zipf's exponents. 0 is uniform.
var skews = []float64{0, 0.9, 1.25, 1.5}

// transferForms are the two ways to write the transfer.
var transferForms = []struct {
	name     string
	transfer func(shop.Account, context.Context, int64, []shop.AccountID) (int64, error)
}{{"no plan", shop.Account.Transfer}, {"planned", shop.Account.TransferPlanned}}

// zipf is the cumulative weights of accounts. That of math/rand requires an exponent above 1.
type zipf []float64

func newZipf(n int, exponent float64) zipf {
	z := make(zipf, n)
	sum := 0.0
	for i := range z {
		sum += math.Pow(float64(i+1), -exponent)
		z[i] = sum
	}

	return z
}

// draw returns so many different accounts.
func (z zipf) draw(r *rand.Rand, n int) (ids []shop.AccountID) {
	for len(ids) < n {
		if i, _ := slices.BinarySearch(z, r.Float64()*z[len(z)-1]); !slices.Contains(ids, shop.AccountID(i)) {
			ids = append(ids, shop.AccountID(i))
		}
	}

	return ids
}

func (b *bench) smallBank(ctx context.Context, s *store, p txnPlan) error {
	err := split(p.accounts, func(i int) error { return shop.GetAccount(s.client, shop.AccountID(i)).Credit(ctx, deposit) })
	if err != nil {
		return err
	}

	var loads []load
	for _, form := range transferForms {
		for _, skew := range skews {
			z := newZipf(p.accounts, skew)
			name := fmt.Sprint("Zipf ", skew)
			if skew == 0 {
				name = "uniform"
			}

			loads = append(loads, load{name + ", " + form.name, func(ctx context.Context) (trade, error) {
				t, err := s.load(ctx, bankClients, p.turn, func(ctx context.Context, r *rand.Rand) (int64, error) {
					ids := z.draw(r, transferSize)
					return form.transfer(shop.GetAccount(s.client, ids[0]), ctx, price, ids[1:])
				})
				if err != nil {
					return t, err
				}

				return t, s.checkAccounts(ctx, p.accounts)
			}})
		}
	}

	section := &report.Section{
		Title:   fmt.Sprintf("SmallBank: %d clients transfer money between %d of %d accounts", bankClients, transferSize, p.accounts),
		Columns: tradeColumns("", "transfers/s"),
		Notes:   []string{txnNote, "The sum of all accounts is checked after each turn."},
	}

	all, err := b.inTurns(ctx, section, p.rounds, loads)
	if err != nil {
		return err
	}

	b.Sections = append(b.Sections, section)
	plain, planned := all[:len(skews)], all[len(skews):]
	of := func(skewed []trades, uniform trades) float64 {
		return ratio(skewed[len(skewed)-1].samples(), uniform.samples(), sample.perSecond)
	}
	b.AtLeast("SmallBank, Zipf 1.5 with a plan ÷ the faster uniform", min(of(planned, plain[0]), of(planned, planned[0])), 0.5)
	b.Figure("SmallBank, Zipf 1.5 ÷ uniform, both with a plan", of(planned, planned[0]))
	b.Figure("SmallBank, Zipf 1.5 ÷ uniform, both without", of(plain, plain[0]))

	return nil
}

// checkAccounts compares their sum with what was put in. Error: *notConserved.
func (s *store) checkAccounts(ctx context.Context, accounts int) error {
	var sum atomic.Int64
	err := split(accounts, func(i int) error {
		balance, err := shop.GetAccount(s.client, shop.AccountID(i)).Balance(ctx)
		sum.Add(balance)
		return err
	})
	if want := int64(accounts) * deposit; err == nil && sum.Load() != want {
		return &notConserved{fmt.Sprintf("the accounts have %d, and %d was put in", sum.Load(), want)}
	}

	return err
}
