// Package tally is how the programs chaos and simulate see whether a turn lasts until its transaction has committed.
package tally

import (
	"context"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Key names a tally.
type Key string

// Tally is a number that grows. It has a plain field, and code after its transaction, so its turns must not end early.
type Tally interface {
	grains.Keyed[Key]
	// Raise adds one, in a transaction. It returns how many other turns of the activation began between the transaction's last
	// attempt and the end of the method. That must be none. Between two attempts, other turns may run.
	Raise(ctx context.Context) (int64, error)
}

type tally struct {
	grains.Implements[Tally]
	sum   txn.State[int64]
	turns atomic.Int64 // that have begun; atomic, because turns overlap if the check is off
}

func (t *tally) Raise(ctx context.Context) (int64, error) {
	t.turns.Add(1)
	var before int64
	err := txn.Atomic(ctx, t, func(ctx context.Context) error {
		before = t.turns.Load()
		return t.sum.Update(ctx, func(n *int64) error {
			*n++
			return nil
		})
	})
	if err != nil {
		return 0, err
	}

	return t.turns.Load() - before, nil
}
