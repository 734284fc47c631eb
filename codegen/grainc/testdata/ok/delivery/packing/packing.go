// Package packing has a saga that is a child of another package's.
package packing

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

type Box struct{ Sealed bool }

var Pack = txn.Saga("pack", txn.Step(seal, nil)).Version(2).Moves(1, nil)

func seal(_ context.Context, _ grains.Caller, b *Box) error {
	b.Sealed = true
	return nil
}
