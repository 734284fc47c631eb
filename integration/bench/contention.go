package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

const (
	appenders = 16
	lists     = 4
)

// contention runs transactions that read two of four lists and append to one, on one silo in memory, and looks for periods in
// which none of them commits.
func (b *bench) contention(ctx context.Context) (err error) {
	s, err := silo.Start(ctx, silo.Config{Grains: shop.Grains(), Logger: rig.Quiet})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Stop(context.WithoutCancel(ctx))) }()

	lasts := time.Duration(b.plan.purchaseRounds) * b.plan.purchase
	b.Say("contention: %d callers for %v", appenders, lasts)
	began := time.Now()
	var mu sync.Mutex
	last := began
	pause := time.Duration(0)
	committed := 0
	commit := func() {
		mu.Lock()
		defer mu.Unlock()

		now := time.Now()
		pause = max(pause, now.Sub(last))
		last = now
		committed++
	}

	var failed atomic.Int64
	var all sync.WaitGroup
	for range appenders {
		all.Go(func() {
			for time.Since(began) < lasts && ctx.Err() == nil {
				from := shop.GetList(s, rand.Int64N(lists))
				to := shop.GetList(s, rand.Int64N(lists))
				err := txn.Atomic(ctx, s, func(ctx context.Context) error {
					if _, err := to.Read(ctx); err != nil {
						return err
					}
					if _, err := from.Read(ctx); err != nil {
						return err
					}

					return to.Append(ctx, rand.Int64())
				})
				if err != nil {
					failed.Add(1)
					continue
				}

				commit()
			}
		})
	}

	all.Wait()
	b.Figure("blocks/s of 16 callers that append to 4 lists", float64(committed)/time.Since(began).Seconds())
	b.Beside(report.Inserts(6), "the same: longest time without a commit", float64(pause), 8.7)
	b.AtMost("the same: blocks that failed", float64(failed.Load()), 0)

	return ctx.Err()
}
