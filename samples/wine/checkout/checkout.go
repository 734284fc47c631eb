// Package checkout sells wine to guests, who pay by card. The payment service is outside of the cluster, so no transaction can
// include it: an order is a saga. It is a package of its own because the shop's page does not need it.
package checkout

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/payment"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Buy reserves the bottles, charges the card and ships. The id of a run is that of its order. The times are short for the
// sake of the demonstration.
var Buy = txn.Saga("buy",
	txn.Step(reserve, release),
	txn.Call(pay, refund).Timeout(500*time.Millisecond).Retry(4, 50*time.Millisecond),
	txn.Step(ship, nil))

// Order is what a guest orders.
type Order struct {
	Wine          wine.WineID
	Bottles       int64
	Card, Address string
	// Price is the total for all bottles. The reservation sets it.
	Price wine.Money
}

// Parcel is an order that was shipped.
type Parcel struct {
	Order   string
	Wine    wine.WineID
	Bottles int64
}

// Parcels holds all parcels that were shipped.
var Parcels = variable.Set[Parcel]("parcels")

// Errors of an order, which is then undone. ErrNoBottle from package wine is redeclared here, because a failed run preserves the
// identity only of errors that its own package declares.
var (
	ErrNoBottle  = wine.ErrNoBottle
	ErrDeclined  = payment.ErrDeclined
	ErrNoAddress = errors.New("the parcel has no address")
)

func reserve(ctx context.Context, c grains.Caller, o *Order) (err error) {
	o.Price, err = wine.GetCellar(c, o.Wine).Take(ctx, o.Bottles)
	return err
}

func release(ctx context.Context, c grains.Caller, o *Order) error {
	return wine.GetCellar(c, o.Wine).Return(ctx, o.Bottles)
}

func pay(ctx context.Context, c grains.Caller, o *Order) error {
	err := GetTill(c, "").Charge(ctx, grains.CallKey(ctx), txn.TryOf(ctx).Run, o.Card, o.Price)
	if errors.Is(err, ErrDeclined) {
		return txn.Final(err)
	}
	return err
}

// refund also runs when pay has failed: the card may have been charged although no answer came.
func refund(ctx context.Context, c grains.Caller, _ *Order) error {
	return GetTill(c, "").Refund(ctx, txn.TryOf(ctx).Key)
}

func ship(ctx context.Context, c grains.Caller, o *Order) error {
	if o.Address == "" {
		return ErrNoAddress
	}
	return Parcels.On(c).Add(ctx, Parcel{txn.TryOf(ctx).Run, o.Wine, o.Bottles})
}

// Till lets the steps of the saga reach the payment service.
type Till interface {
	grains.Keyed[string]
	// Charge charges a card at most once for each key. Error: ErrDeclined.
	Charge(ctx context.Context, key, order, card string, amount wine.Money) error
	// Refund undoes the charge with that key, whether it has been made or arrives later.
	Refund(ctx context.Context, key string) error
}

//grain:worker 64
type till struct {
	grains.Implements[Till]
	payments *payment.Client
}

func newTill(payments *payment.Client) *till { return &till{payments: payments} }

func (t *till) Charge(ctx context.Context, key, order, card string, amount wine.Money) error {
	return t.payments.Charge(ctx, key, payment.Charge{Order: order, Card: card, Cents: int64(amount)})
}

func (t *till) Refund(ctx context.Context, key string) error { return t.payments.Refund(ctx, key) }
