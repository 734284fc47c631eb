// Package tallies is the application of the benchmark of linked regions. It has the same variables twice: global and local.
package tallies

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// A transaction changes some sets and a counter.
var (
	GlobalSets  = variable.By[string](variable.Set[int]("global-sets", variable.Global))
	GlobalTotal = variable.Counter("global-total", variable.Global)
	LocalSets   = variable.By[string](variable.Set[int]("local-sets"))
	LocalTotal  = variable.Counter("local-total")
)

// Writer runs transactions.
type Writer interface {
	grains.Keyed[string]
	// Write adds an element to some sets and an amount to the counter, in one transaction.
	Write(ctx context.Context, global bool, sets []string, element int, amount int64) error
}

type writer struct {
	grains.Implements[Writer]
}

func (w *writer) Write(ctx context.Context, global bool, sets []string, element int, amount int64) error {
	family := LocalSets
	total := LocalTotal
	if global {
		family, total = GlobalSets, GlobalTotal
	}

	return txn.Atomic(ctx, w, func(ctx context.Context) error {
		for _, set := range sets {
			if err := family.At(w, set).Add(ctx, element); err != nil {
				return err
			}
		}

		return total.On(w).Add(ctx, amount)
	})
}
