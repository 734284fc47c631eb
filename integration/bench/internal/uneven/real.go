package uneven

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// This file measures a load on 12 real silos in one process. A client makes the calls, and an interceptor at each silo
// counts its turns.

const (
	// Every is the BalanceEvery of the real silos.
	Every   = 250 * time.Millisecond
	callers = 64
)

// fleet is real silos in one process, on a network in memory.
type fleet struct {
	*rig.Cluster
	turns  [Silos]atomic.Int64 // by an interceptor, and so apart from what the silos count
	client *cluster.Client
}

// Run makes calls of a load at real silos, in batches. After is by the turns that each silo has run in the last fifth of them.
// Before is what the first placement would have made of the same calls. No call may fail.
func Run(ctx context.Context, l Load, calls int) (r Result, err error) {
	f := &fleet{Cluster: rig.New(silo.Config{Grains: shop.Grains(), BalanceEvery: Every}, rig.Addrs(Silos, "silo-%d:1")...)}
	defer func() { err = errors.Join(err, f.stop()) }()

	if err := f.start(ctx); err != nil {
		return r, err
	}

	const batches = 100 // each is shorter than the three rounds between two moves of a slot
	first := f.client.View()
	byGrain := sumsOf(l.weights())
	hot := f.counter(0).GrainID()
	seen := first
	made := make([]atomic.Int64, l.Grains)
	for batch := range batches {
		if batch == batches*4/5 {
			clear(made)
			clear(f.turns[:])
		}

		if err := f.call(ctx, byGrain, made, calls/batches); err != nil {
			return r, err
		}

		now := f.client.View()
		r.note(seen, now, view.Slot(hot))
		seen = now
	}

	counted := make([]float64, l.Grains)
	slots := make([]float64, view.Slots)
	for grain := range made {
		counted[grain] = float64(made[grain].Load())
		slots[view.Slot(f.counter(grain).GrainID())] += counted[grain]
	}

	least := bound(counted)
	r.Before = busiest(first, hot.Kind(), slots) / least

	for i := range f.turns {
		r.After = max(r.After, float64(f.turns[i].Load())/least)
	}

	return r, nil
}

func (f *fleet) counter(grain int) shop.Counter {
	return shop.GetCounter(f.client, strconv.Itoa(grain))
}

func (f *fleet) call(ctx context.Context, byGrain sums, made []atomic.Int64, calls int) error {
	var all errgroup.Group
	for range callers {
		all.Go(func() error {
			random := rand.New(rand.NewPCG(rand.Uint64(), 0))
			for range calls / callers {
				grain := byGrain.draw(random)
				made[grain].Add(1)
				if _, err := f.counter(grain).Add(ctx, 1); err != nil {
					return err
				}
			}

			return nil
		})
	}

	return all.Wait()
}

func (f *fleet) start(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	for i := range f.Configs {
		f.Configs[i].Incoming = []grains.Interceptor{func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
			f.turns[i].Add(1)
			return next(ctx)
		}}
	}

	if err := f.Start(ctx); err != nil {
		return err
	}

	f.client, err = f.Connect(ctx, cluster.Config{Grains: shop.Shared()})
	if err != nil {
		return err
	}

	for t := f.client.View(); len(t.Living()) < Silos || !t.MayBalance(); t = f.client.View() {
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("the silos do not share the slots: %v", t)
		}
	}

	return nil
}

func (f *fleet) stop() (err error) {
	if f.client != nil {
		err = f.client.Close()
	}
	f.Kill()
	return err
}
