package workflows

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Ship charges a customer and prints a label. If the carrier refuses the address, the run pauses until CorrectAddress is called.
var Ship = txn.Saga("ship",
	txn.Call(takePayment, nil).Pivot(),
	txn.Call(printLabel, nil).PauseOnFailure())

// Parcel says who pays, and where the parcel goes.
type Parcel struct{ Customer, Address string }

func takePayment(ctx context.Context, _ grains.Caller, p *Parcel) error {
	return servicesOf(ctx).Charge(ctx, grains.CallKey(ctx), p.Customer)
}

// printLabel adds the address to the idempotency key. A step keeps its key when a paused run is repaired, and the carrier may
// remember that it has refused that key.
func printLabel(ctx context.Context, _ grains.Caller, p *Parcel) error {
	return servicesOf(ctx).PrintLabel(ctx, grains.CallKey(ctx)+"/"+p.Address, p.Address)
}

// CorrectAddress repairs a paused run and resumes it, in one transaction. It returns txn.ErrNotPaused for any other run.
func CorrectAddress(ctx context.Context, c grains.Caller, id, address string) error {
	run := Ship.At(c, id)
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		parcel, err := run.Data(ctx)
		if err != nil {
			return err
		}

		parcel.Address = address
		if err := run.Repair(ctx, parcel); err != nil {
			return err
		}

		return run.Resume(ctx)
	})
}
