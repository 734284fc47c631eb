package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
)

// This file has the experiment "blocks": callers run transactions over a few lists without a pause and without faults. The
// checkers in serial.go judge the result. Two scenarios of mutate.go use the same load.

const (
	// contenders is the number of callers. They make no pause between calls.
	contenders = 16
	// contendedLists are few, so that each transaction meets others.
	contendedLists = 4
)

// contentions holds the results of the experiment "blocks".
type contentions struct {
	runs
	lasted time.Duration
}

// contending lets callers make transactions that get in each other's way, as fast as silos take them, without any
// fault.
func contending(ctx context.Context, e *experiment) error {
	c := &contentions{lasted: 20 * time.Second}
	if e.short {
		c.lasted /= 4
	}
	defer func() { c.sum(e.report) }()

	return c.run(ctx, e, &run{}, func(r *run) func(context.Context) error {
		return func(ctx context.Context) error { return r.contend(ctx, c.lasted, 12, 30) }
	})
}

func (c *contentions) sum(r *report.Report) {
	c.runs.sum(r, "contended blocks")
	n := 0
	if c.result != nil {
		n = c.result.Walked
	}

	r.Require("contended blocks: transactions over lists that were checked", float64(n), ">= 1", n > 0)
	r.Figure("contended blocks: transactions in a second", float64(n)/c.lasted.Seconds())
}

// contend runs transactions for the time lasts. Of them, sets per cent change a set. Of the rest, rushing per cent use the
// hottest list. The others read a list, then a second one, and append to the first.
func (r *run) contend(ctx context.Context, lasts time.Duration, sets, rushing int) error {
	began := time.Now()
	if r.began.IsZero() {
		r.began = began
	}

	var callers sync.WaitGroup
	for i := range contenders {
		callers.Go(func() {
			c := &caller{load: r.load, number: i, client: r.load.clients[i%clients], random: rand.New(rand.NewPCG(r.seed, uint64(i))), patience: answerWithin}
			for time.Since(began) < lasts && ctx.Err() == nil {
				if c.random.IntN(100) < sets {
					c.mark()
					continue
				}

				if c.random.IntN(100) < rushing {
					c.do(r.load.walks.drawRush(c.random))
					continue
				}

				a := c.random.IntN(contendedLists)
				b := c.random.IntN(contendedLists)
				key := r.load.walks.key(a, 1)
				c.do(&operation{
					Kind: walk, Own: true, Key: string(key),
					Steps: []lists.Step{{Key: key}, {Key: r.load.walks.key(b, 0)}, {Key: key, Append: 1}},
				})
			}
		})
	}

	callers.Wait()
	return context.Cause(ctx)
}
