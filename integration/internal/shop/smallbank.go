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
	// Transfer gives an amount to each of the others, one after the other, in one transaction. It returns how many attempts that
	// took. Error: *[Missing].
	Transfer(ctx context.Context, amount int64, to []AccountID) (tries int64, err error)
	// TransferPlanned is Transfer in a transaction that names its accounts beforehand, as in Snapper's deterministic mode.
	TransferPlanned(ctx context.Context, amount int64, to []AccountID) (tries int64, err error)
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
	return txn.AtomicValue(ctx, a, a.transfer(amount, to))
}

func (a *account) TransferPlanned(ctx context.Context, amount int64, to []AccountID) (int64, error) {
	plan := make(txn.Plan, len(to))
	for i, id := range to {
		plan[i] = GetAccount(a, id)
	}
	return txn.PlannedValue(ctx, a, plan, a.transfer(amount, to))
}

// transfer returns the atomic block of Transfer and TransferPlanned.
func (a *account) transfer(amount int64, to []AccountID) func(context.Context) (int64, error) {
	var tries int64
	return func(ctx context.Context) (int64, error) {
		tries++
		err := a.balance.Update(ctx, func(b *int64) error {
			*b -= amount * int64(len(to))
			if *b < 0 {
				return &Missing{"money"}
			}
			return nil
		})

		for i := 0; i < len(to) && err == nil; i++ {
			err = GetAccount(a, to[i]).Credit(ctx, amount)
		}

		return tries, err
	}
}

func (a *account) Credit(ctx context.Context, amount int64) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		return a.balance.Update(ctx, func(b *int64) error {
			*b += amount
			return nil
		})
	})
}

func (a *account) Balance(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, a, a.balance.Read)
}
