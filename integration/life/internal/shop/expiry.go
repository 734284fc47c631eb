package shop

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// Voucher has a round in two states that expire at once, and in one that outlasts any test.
type Voucher interface {
	grains.Keyed[string]
	Issue(ctx context.Context, round int64) error
	Rounds(ctx context.Context) ([]int64, error)
}

//grain:place ledger
type voucher struct {
	grains.Implements[Voucher]
	lasting txn.State[int64]    //grain:expire 3650d
	brief   txn.State[int64]    //grain:expire 1s
	saved   grains.State[int64] //grain:expire 1s
}

func (v *voucher) Issue(ctx context.Context, round int64) error {
	v.saved.Value = round
	if err := v.saved.Save(ctx); err != nil {
		return err
	}

	set := func(to *int64) error {
		*to = round
		return nil
	}

	return txn.Atomic(ctx, v, func(ctx context.Context) error {
		return errors.Join(v.lasting.Update(ctx, set), v.brief.Update(ctx, set))
	})
}

func (v *voucher) Rounds(ctx context.Context) ([]int64, error) {
	return txn.AtomicValue(ctx, v, func(ctx context.Context) ([]int64, error) {
		lasting, err := v.lasting.Read(ctx)
		brief, failed := v.brief.Read(ctx)
		return []int64{lasting, brief, v.saved.Value}, errors.Join(err, failed)
	})
}

func expiries() []probe.Feature {
	return []probe.Feature{{
		Name: "states that expire", Single: true, Lags: true,
		Write: func(ctx context.Context, u probe.Use) error { return GetVoucher(u, u.Key).Issue(ctx, u.Round()) },
		Read:  func(ctx context.Context, u probe.Use) ([]int64, error) { return GetVoucher(u, u.Key).Rounds(ctx) },
		Want:  func(rounds []int64) []int64 { return []int64{probe.Last(rounds)[0], 0, 0} },
	}}
}
