package sagas

import (
	"context"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the grain for kit_test.go, which follows Orleans' transaction test kit. The three states of a cell must always be
// equal, which reveals a transaction that commits only in part.

// Refusal is the error of a cell that has changed its states and then fails.
type Refusal struct{ Cell string }

func (r *Refusal) Error() string { return "cell " + r.Cell + " refuses" }

// Cell has three states, which always change together.
type Cell interface {
	grains.Keyed[string]
	// Add adds to each state. Then it fails, panics or ends its activation, if it is told to. "only deactivate" begins no
	// transaction.
	Add(ctx context.Context, n int64, then string) error
	//grain:readonly
	Get(ctx context.Context) ([]int64, error)
	// AddAll adds to the cells at the same time, in one transaction. They may include this one.
	AddAll(ctx context.Context, cells []string, n int64) error
}

type cell struct {
	grains.Implements[Cell]
	a, b, c txn.State[int64]
}

// deactivations counts those of all cells.
var deactivations atomic.Int64

func (c *cell) OnDeactivate(context.Context) error {
	deactivations.Add(1)
	return nil
}

func (c *cell) states() []*txn.State[int64] { return []*txn.State[int64]{&c.a, &c.b, &c.c} }

func (c *cell) Add(ctx context.Context, n int64, then string) error {
	if then == "only deactivate" {
		grains.Deactivate(c)
		return nil
	}

	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		for _, s := range c.states() {
			if err := s.Update(ctx, func(v *int64) error {
				*v += n
				return nil
			}); err != nil {
				return err
			}
		}

		switch then {
		case "fail":
			return &Refusal{c.Key()}
		case "deactivate":
			grains.Deactivate(c)
		case "panic":
			panic(fmt.Sprint("cell ", c.Key()))
		}

		return nil
	})
}

func (c *cell) Get(ctx context.Context) ([]int64, error) {
	return txn.AtomicValue(ctx, c, func(ctx context.Context) (all []int64, err error) {
		for _, s := range c.states() {
			v, err := s.Read(ctx)
			if err != nil {
				return nil, err
			}
			all = append(all, v)
		}

		return all, nil
	})
}

func (c *cell) AddAll(ctx context.Context, cells []string, n int64) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		return together(cells, func(key string) error { return GetCell(c, key).Add(ctx, n, "") })
	})
}

// together calls f for all cells at the same time, and returns the first error.
func together(cells []string, f func(key string) error) error {
	var g errgroup.Group
	for _, key := range cells {
		g.Go(func() error { return f(key) })
	}
	return g.Wait()
}
