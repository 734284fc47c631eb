package web

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the grain and the saga on which clients try transactions, typed errors, idempotency keys and signals.

// ErrSoldOut is the error of buying the item "unicorn".
var ErrSoldOut = errors.New("sold out")

// TooPoor is the error of a purchase that costs more than the balance.
type TooPoor struct{ Lacks int64 }

func (e *TooPoor) Error() string { return fmt.Sprintf("the account lacks %d", e.Lacks) }

// Account has money. Each method is an atomic block, and returns the balance.
type Account interface {
	grains.Keyed[string]
	Deposit(ctx context.Context, amount int64) (int64, error)
	Purchase(ctx context.Context, item string, price int64) (int64, error)
	//grain:readonly
	Balance(ctx context.Context) (int64, error)
}

type account struct {
	grains.Implements[Account]
	balance txn.State[int64]
}

//grain:pipelined
func (a *account) Deposit(ctx context.Context, amount int64) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (after int64, err error) {
		err = a.balance.Update(ctx, func(balance *int64) error {
			after = *balance + amount
			if after < 0 {
				return &TooPoor{-after}
			}

			*balance = after
			return nil
		})

		return after, err
	})
}

// Purchase moves the price to the account that has the item's name.
//
//grain:pipelined
func (a *account) Purchase(ctx context.Context, item string, price int64) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (int64, error) {
		if item == "unicorn" {
			return 0, ErrSoldOut
		}
		if _, err := GetAccount(a, item).Deposit(ctx, price); err != nil {
			return 0, err
		}

		return a.Deposit(ctx, -price)
	})
}

//grain:pipelined
func (a *account) Balance(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, a, a.balance.Read)
}

// Order is the data of a checkout.
type Order struct {
	Account, Item string
	Price         int64
	ApprovedBy    string
}

// Checkout pays for an order, and then waits for Approved.
var (
	Approved = txn.Signal[string]("approved")
	Checkout = txn.Saga("checkout", txn.Step(pay, refund), txn.Await(Approved, approve, nil))
)

func pay(ctx context.Context, c grains.Caller, o *Order) error {
	_, err := GetAccount(c, o.Account).Purchase(ctx, o.Item, o.Price)
	return err
}

func refund(ctx context.Context, c grains.Caller, o *Order) error {
	_, err := GetAccount(c, o.Account).Purchase(ctx, o.Item, -o.Price)
	return err
}

func approve(_ context.Context, _ grains.Caller, o *Order, by string) error {
	o.ApprovedBy = by
	return nil
}
