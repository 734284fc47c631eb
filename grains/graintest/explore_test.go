package graintest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

// paying is a program in which purses pay each other, and its invariant: no money comes or goes.
func paying(pay func(ctx context.Context, from purse.Purse, to, amount int64) error) exploration {
	const purses, each = 6, 100
	return exploration{
		config: Config{Silos: 3, Grains: purse.Grains()}, faults: AllFaults,
		program: func(ctx context.Context, c *Cluster, r *rand.Rand) {
			for i := range int64(purses) {
				for purse.GetPurse(c, i).Change(ctx, each) != nil && ctx.Err() == nil {
					if held, err := purse.GetPurse(c, i).Holds(ctx); err == nil && held == each {
						break
					}
				}
			}

			var payers sync.WaitGroup
			for range 4 {
				r := rand.New(rand.NewPCG(r.Uint64(), 0))
				payers.Go(func() {
					for range 100 {
						from := r.Int64N(purses)
						_ = pay(ctx, purse.GetPurse(c, from), (from+1+r.Int64N(purses-1))%purses, r.Int64N(each)) // it may fail
					}
				})
			}

			payers.Wait()
		},
		invariant: func(ctx context.Context, c *Cluster) error {
			var sum int64
			for i := range int64(purses) {
				held, err := purse.GetPurse(c, i).Holds(ctx)
				if err != nil {
					return err
				}
				sum += held
			}

			if sum != purses*each {
				return fmt.Errorf("there are %d in the purses, and there were %d", sum, purses*each)
			}

			return nil
		},
	}
}

func seeds(n int) (all []uint64) {
	for i := range n {
		all = append(all, uint64(i))
	}
	return all
}

// Explore finds the bug in a transfer that is not a transaction, and finds none in a transfer that is one.
func TestExploreFindsWhatIsNotAtomic(t *testing.T) {
	t.Parallel()
	found := paying(func(ctx context.Context, from purse.Purse, to, amount int64) error {
		return from.PayApart(ctx, to, amount)
	}).search(t, seeds(1000))
	require.NotNil(t, found)
	require.ErrorContains(t, found.err, "in the purses")
	require.NotEmpty(t, found.history)
	t.Logf("seed %d: %v\n%v", found.seed, found.err, found.history)

	e := paying(func(ctx context.Context, from purse.Purse, to, amount int64) error { return from.Pay(ctx, to, amount) })
	Explore(t, e.config, 10, e.faults, e.program, e.invariant)
}
