// Package things is what bench growth has many of.
package things

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Key names a variable.
type Key int64

// Crowd are the many variables, All is the one with many elements.
var (
	Crowd = variable.By[Key](variable.Set[int64]("growth.crowd"))
	All   = variable.Set[int64]("growth.all")
)

// Counted are few, and the process copies their values to Copied.
var (
	Counted = variable.By[Key](variable.Counter("growth.counted"))
	Copied  = variable.By[Key](variable.Register[int64]("growth.copied"))
)

var copying = dataflow.ForEach("growth.copying", Counted, func(ctx context.Context, t *dataflow.Turn, k Key) error {
	n, err := Counted.At(t, k).Value(ctx)
	if err != nil {
		return err
	}
	return Copied.At(t, k).Set(ctx, n)
})

// Cell keeps a number.
type Cell interface {
	grains.Keyed[Key]
	// Set sets the number, in a transaction.
	Set(ctx context.Context, n int64) error
	// Fill sets the numbers of the given count of cells, starting with this one, in one transaction.
	Fill(ctx context.Context, cells int64) error
}

type cell struct {
	grains.Implements[Cell]
	number txn.State[int64]
}

//grain:pipelined
func (c *cell) Set(ctx context.Context, n int64) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		return c.number.Update(ctx, func(now *int64) error {
			*now = n
			return nil
		})
	})
}

//grain:pipelined
func (c *cell) Fill(ctx context.Context, cells int64) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		for i := range Key(cells) {
			if err := GetCell(c, Key(c.Key())+i).Set(ctx, 1); err != nil {
				return err
			}
		}

		return nil
	})
}
