// Package purse, which is internal, has grains that pay each other, atomically and non-atomically, for the tests of graintest. It
// is an engine, and not for applications: see docs/stability.md.
package purse

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// ErrEmpty means that a purse does not hold enough money.
var ErrEmpty = errors.New("not enough money")

// Purse holds money.
type Purse interface {
	grains.Keyed[int64]
	Change(ctx context.Context, amount int64) error
	// Pay moves money in one transaction, and PayApart in two.
	Pay(ctx context.Context, to, amount int64) error
	PayApart(ctx context.Context, to, amount int64) error
	Holds(ctx context.Context) (int64, error)
}

type purse struct {
	grains.Implements[Purse]
	money txn.State[int64]
}

//grain:pipelined
func (p *purse) Change(ctx context.Context, amount int64) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		return p.money.Update(ctx, func(m *int64) error {
			*m += amount
			if *m < 0 {
				return ErrEmpty
			}
			return nil
		})
	})
}

//grain:pipelined
func (p *purse) Pay(ctx context.Context, to, amount int64) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error { return p.PayApart(ctx, to, amount) })
}

func (p *purse) PayApart(ctx context.Context, to, amount int64) error {
	if err := p.Change(ctx, -amount); err != nil {
		return err
	}
	return GetPurse(p, to).Change(ctx, amount)
}

//grain:pipelined
func (p *purse) Holds(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, p, p.money.Read)
}
