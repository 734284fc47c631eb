package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the timing loop for transactions. store.load lets each client run one transaction after another for a turn, and
// counts commits, attempts and the silos' CPU time. For a transaction in doubt it asks for the outcome, so that the count of
// commits is exact.

// trade has the figures of one turn of a load.
type trade struct {
	sample
	commits int64         // including the first transaction of each client, which runs before the timing starts
	tries   int64         // the attempts of the commits: one each, and more where transactions conflicted
	refused int64         // answered with an error that says that nothing happened
	cpu     time.Duration // of the silos

	allocations float64 // of the silos for each commit; 0 unless the load counts them
	busiest     float64 // CPU time of the busiest silo for each commit, in nanoseconds; 0 unless the load measures it
}

func (t trade) aborts() float64 { return float64(t.tries)/float64(t.commits) - 1 }

// cost is the silos' processor time for each commit, in nanoseconds; 0 where the system does not tell.
func (t trade) cost() float64 { return float64(t.cpu) / float64(t.commits) }

// trades are the rounds of one load.
type trades []trade

func (all trades) samples() (s samples) {
	for _, t := range all {
		s = append(s, t.sample)
	}
	return s
}

func (all trades) median(figure func(trade) float64) float64 {
	return stats.Median(stats.Of(all, figure))
}

func (all trades) perSecond() float64 { return all.samples().median(sample.perSecond) }

// tradeColumns are the columns of trades.row.
func tradeColumns(name, rate string) report.Row {
	return report.Row{name, rate, "spread", "p50", "p99", "p999", "aborts a commit", "refused", "silos' CPU a commit"}
}

func (all trades) row(name string) report.Row {
	var refused int64
	for _, t := range all {
		refused += t.refused
	}

	used := report.None
	s := all.samples()
	if cost := all.median(trade.cost); cost > 0 {
		used = report.Nanos(cost)
	}

	return report.Row{
		name, report.Number(all.perSecond()), report.Percent(s.spread(sample.perSecond)),
		report.Nanos(s.median(p50)), report.Nanos(s.median(p99)), report.Nanos(s.median(p999)),
		report.Number(all.median(trade.aborts)), refused, used,
	}
}

// txnFunc makes one call that begins a transaction, and returns how many attempts it took.
type txnFunc func(ctx context.Context, r *rand.Rand) (tries int64, err error)

// load lets clients run transactions for a while, and counts what was committed.
func (s *store) load(ctx context.Context, clients int, d time.Duration, do txnFunc) (t trade, err error) {
	ctx, cancel := context.WithTimeout(ctx, d+child.StartWithin)
	defer cancel()

	var tries, refused, committed atomic.Int64
	random := make([]*rand.Rand, clients)
	for i := range random {
		random[i] = rand.New(rand.NewPCG(uint64(i), uint64(clients)))
	}

	one := func(ctx context.Context, client int) error {
		n, err := do(ctx, random[client])
		if err == nil {
			tries.Add(n)
			committed.Add(1)
			return nil
		}

		if errors.Is(err, txn.ErrAborted) || errors.Is(err, grains.ErrNotExecuted) {
			refused.Add(1)
			return nil
		}

		id, ok := txn.IDOf(err)
		if !ok {
			return err
		}

		result, asked := txn.Outcome(ctx, s.client, id)
		switch {
		case asked != nil:
			return errors.Join(err, asked)
		case result == txn.Committed:
			tries.Add(1)
			committed.Add(1)
		case result == txn.Aborted:
			refused.Add(1)
		default:
			return fmt.Errorf("%w; asked, the answer is %v", err, result)
		}

		return nil
	}

	r := rival{name: "block", calls: func(ctx context.Context, client, n int) error {
		for range n {
			if err := one(ctx, client); err != nil {
				return err
			}
		}

		return nil
	}}

	before, known := s.CPU()
	t.sample, err = r.turn(ctx, clients, 1, d)
	after, still := s.CPU()

	if err != nil {
		return t, err
	}

	t.commits = committed.Load()
	t.tries = tries.Load()
	t.refused = refused.Load()

	if known && still {
		t.cpu = after - before
	}

	t.calls = int(t.commits) - clients
	if t.calls <= 0 {
		return t, fmt.Errorf("%d of %d blocks were refused", t.refused, t.refused+t.commits)
	}

	return t, nil
}
