package app

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Teller counts the payments of one operation, whose id is its key. A payment answers only some time after its commit, so
// faults often lose the reply.
type Teller interface {
	grains.Keyed[int64]
	Pay(ctx context.Context, delay time.Duration) error
	//grain:idempotent
	PayIdempotent(ctx context.Context, delay time.Duration) error
	//grain:readonly
	Payments(ctx context.Context) (int, error)
}

type teller struct {
	grains.Implements[Teller]
	payments txn.State[int]
}

func (t *teller) Pay(ctx context.Context, delay time.Duration) error {
	PayRan.record(t.Key(), "")

	return t.PayIdempotent(ctx, delay)
}

func (t *teller) PayIdempotent(ctx context.Context, delay time.Duration) error {
	err := txn.Atomic(ctx, t, func(ctx context.Context) error {
		return t.payments.Update(ctx, func(n *int) error {
			*n++
			return nil
		})
	})
	backoff.Sleep(ctx, delay)

	return err
}

func (t *teller) Payments(ctx context.Context) (int, error) {
	return txn.AtomicValue(ctx, t, t.payments.Read)
}
