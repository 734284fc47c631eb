// Package bank has invariants that a start from copies of different ages can break.
package bank

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

var (
	// Minted is what all accounts have together.
	Minted = variable.Counter("minted", variable.Everywhere)
	// Visitors is written outside of transactions.
	Visitors = variable.Set[string]("visitors")
)

// Account has a balance.
type Account interface {
	grains.Keyed[int64]
	// Mint adds one here and to Minted.
	Mint(ctx context.Context) error
	// Give moves one to another account.
	Give(ctx context.Context, to int64) error
	// Change returns the new balance.
	Change(ctx context.Context, by int64) (int64, error)
}

type account struct {
	grains.Implements[Account]
	balance txn.State[int64]
}

//grain:pipelined
func (a *account) Change(ctx context.Context, by int64) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (now int64, err error) {
		err = a.balance.Update(ctx, func(b *int64) error {
			*b += by
			now = *b
			return nil
		})

		return now, err
	})
}

//grain:pipelined
func (a *account) Mint(ctx context.Context) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		if _, err := a.Change(ctx, 1); err != nil {
			return err
		}
		return Minted.On(a).Add(ctx, 1)
	})
}

//grain:pipelined
func (a *account) Give(ctx context.Context, to int64) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		_, err := a.Change(ctx, -1)
		if err == nil {
			_, err = GetAccount(a, to).Change(ctx, 1)
		}
		return err
	})
}
