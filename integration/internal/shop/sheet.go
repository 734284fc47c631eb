package shop

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the grain for loads other than purchases: the bare saves of bench txn, and several loads of bench tunings.

// Tallies are not on all of three silos.
var Tallies = variable.By[int64](variable.Counter("tallies", variable.Replicas(2)))

// Sheet makes the commits that the shop lacks.
type Sheet interface {
	grains.Keyed[int64]
	// Write replaces the beginning of a state of 32 KiB.
	Write(ctx context.Context, text []byte) error
	// Save saves a small state so many times.
	Save(ctx context.Context, times int64) error
	// Tally adds 1 to this grain's variable in [Tallies], in a transaction.
	Tally(ctx context.Context) error
}

type sheet struct {
	grains.Implements[Sheet]
	text  txn.State[[]byte]
	saves grains.State[int64]
}

func (s *sheet) Write(ctx context.Context, text []byte) error {
	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		return s.text.Update(ctx, func(all *[]byte) error {
			if len(*all) == 0 {
				*all = make([]byte, 32<<10)
			}
			copy(*all, text)
			return nil
		})
	})
}

func (s *sheet) Save(ctx context.Context, times int64) (err error) {
	for ; times > 0 && err == nil; times-- {
		s.saves.Value++
		err = s.saves.Save(ctx)
	}
	return err
}

func (s *sheet) Tally(ctx context.Context) error {
	return txn.Atomic(ctx, s, func(ctx context.Context) error { return Tallies.At(s, s.Key()).Add(ctx, 1) })
}
