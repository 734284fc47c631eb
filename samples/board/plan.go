package board

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// This file shows a saga around an external service. Purchase marks the board as Paying, charges the card, and marks the board as
// Paid. If a step fails permanently, the compensations refund the charge and make the board Free again. Till is a stateless
// worker that holds the client of the payment service.

// Errors of a purchase. Nothing is charged if one of them occurs.
var (
	ErrDeclined = errors.New("the payment was declined: try another card")
	ErrBought   = errors.New("the team plan is bought already, or its payment is under way")
)

// Plan is the payment status of a board.
type Plan string

// A purchase changes the plan from Free to Paying and then to Paid, or back to Free if it fails.
const (
	Free   Plan = "free"
	Paying Plan = "paying"
	Paid   Plan = "paid"
)

const (
	freeMembers = 3
	priceCents  = 4900
)

// Plans shows the plan of each board to its members. A board without one is free.
var Plans = variable.By[string](variable.Register[Plan]("plans"))

// Order is a purchase of the team plan.
type Order struct {
	Board string
	Token string // stands for a credit card at the payment service
}

// Purchase buys the team plan. The id of a run is "board/random". If two owners buy at the same time, only one is charged.
var Purchase = txn.Saga("purchase",
	txn.Step(reserve, release),
	txn.Call(charge, refund).Retry(5, time.Second),
	txn.Step(activate, nil))

func reserve(ctx context.Context, c grains.Caller, o *Order) error {
	return GetBoard(c, o.Board).ChangePlan(ctx, Free, Paying)
}

func release(ctx context.Context, c grains.Caller, o *Order) error {
	err := GetBoard(c, o.Board).ChangePlan(ctx, Paying, Free)
	if errors.Is(err, ErrNoBoard) { // it was erased meanwhile
		return nil
	}
	return err
}

func charge(ctx context.Context, c grains.Caller, o *Order) error {
	err := GetTill(c, "").Charge(ctx, grains.CallKey(ctx), o.Token, priceCents)
	if errors.Is(err, ErrDeclined) {
		return txn.Final(err)
	}
	return err
}

func refund(ctx context.Context, c grains.Caller, _ *Order) error {
	return GetTill(c, "").Refund(ctx, txn.TryOf(ctx).Key)
}

func activate(ctx context.Context, c grains.Caller, o *Order) error {
	return GetBoard(c, o.Board).ChangePlan(ctx, Paying, Paid)
}

func (b *board) ChangePlan(ctx context.Context, from, to Plan) error {
	return b.change(ctx, func(ctx context.Context, t *Team) error {
		switch {
		case !t.hasOwner():
			return ErrNoBoard
		case t.Plan != from:
			return ErrBought
		}

		t.Plan = to
		return Plans.At(b, b.Key()).Set(ctx, to)
	})
}

// Payments is a payment service. Its methods are called concurrently.
type Payments interface {
	// Charge charges the card at most once per idempotency key, or returns ErrDeclined.
	Charge(ctx context.Context, key, token string, cents int64) error
	// Refund refunds the charge with that key, if there is one. Later charges with the key have no effect.
	Refund(ctx context.Context, key string) error
}

// Till lets the steps of a purchase reach the payment service.
type Till interface {
	grains.Keyed[string]
	Charge(ctx context.Context, key, token string, cents int64) error
	Refund(ctx context.Context, key string) error
}

//grain:worker 8
type till struct {
	grains.Implements[Till]
	payments Payments
}

func newTill(payments Payments) *till { return &till{payments: payments} }

func (t *till) Charge(ctx context.Context, key, token string, cents int64) error {
	return t.payments.Charge(ctx, key, token, cents)
}

func (t *till) Refund(ctx context.Context, key string) error { return t.payments.Refund(ctx, key) }
