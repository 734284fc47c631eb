package shop

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// AccountID names an account of SmallBank.
type AccountID int64

// Account is a customer of SmallBank, in the form that Snapper's evaluation has (Liu et al., SIGMOD 2022): one transaction,
// which takes money from one account and gives it to several.
type Account interface {
	grains.Keyed[AccountID]
	// Transfer gives an amount to each of the others, one after the other, in one atomic block. It returns how many tries
	// that took. Error: *[Missing].
	Transfer(ctx context.Context, amount int64, to []AccountID) (tries int64, err error)
	// Credit adds to the balance.
	Credit(ctx context.Context, amount int64) error
	// Balance returns the balance.
	//grain:readonly
	Balance(ctx context.Context) (int64, error)
}

type account struct {
	grains.Implements[Account]
	balance txn.State[int64]
}

func (a *account) Transfer(ctx context.Context, amount int64, to []AccountID) (int64, error) {
	var tries int64
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (int64, error) {
		tries++
		err := a.balance.Update(ctx, func(b *int64) error {
			if *b -= amount * int64(len(to)); *b < 0 {
				return &Missing{"money"}
			}
			return nil
		})
		for i := 0; i < len(to) && err == nil; i++ {
			err = GetAccount(a, to[i]).Credit(ctx, amount)
		}
		return tries, err
	})
}

func (a *account) Credit(ctx context.Context, amount int64) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		return a.balance.Update(ctx, func(b *int64) error { *b += amount; return nil })
	})
}

func (a *account) Balance(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, a, a.balance.Read)
}
