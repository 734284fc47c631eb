package shop

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the feature of ordered calls.

// beltSteps is how many calls a round makes.
const beltSteps = 3

// Belt takes ordered calls.
type Belt interface {
	grains.Keyed[string]
	// Advance makes a step of a round, if it directly follows the last one. The final step stores the round.
	//
	//grain:ordered
	Advance(ctx context.Context, round, step int64) error
	//grain:readonly
	Rounds(ctx context.Context) ([]int64, error)
}

type belt struct {
	grains.Implements[Belt]
	step   txn.State[int64]
	rounds txn.State[[]int64]
}

func (b *belt) Advance(ctx context.Context, round, step int64) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		last, err := b.step.Read(ctx)
		if err != nil || step > 1 && step != last+1 {
			return err
		}

		err = b.step.Update(ctx, func(last *int64) error {
			*last = step
			return nil
		})
		if err != nil || step < beltSteps {
			return err
		}

		return b.rounds.Update(ctx, func(rounds *[]int64) error {
			*rounds = probe.With(*rounds, ofTenant(ctx, round))
			return nil
		})
	})
}

func (b *belt) Rounds(ctx context.Context) ([]int64, error) {
	return txn.AtomicValue(ctx, b, b.rounds.Read)
}

var errNotAdvanced = errors.New("an ordered call was lost or overtaken")

func belts() []probe.Feature {
	return []probe.Feature{{
		Name: "ordered calls", Want: probe.Each, Write: advanceBelt,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetBelt(u, u.Key).Rounds(ctx) },
	}}
}

// advanceBelt makes the calls of a round, and waits for them. A crash may lose them, and the round is then written again.
func advanceBelt(ctx context.Context, u probe.Use) error {
	belt := GetBelt(u, u.Key)
	for step := range int64(beltSteps) {
		if err := belt.Advance(Tenant.With(ctx, tenant), u.Round(), step+1); err != nil {
			return err
		}
	}

	rounds, err := belt.Rounds(ctx)
	if err == nil && !slices.Contains(rounds, u.Round()) {
		return errNotAdvanced
	}

	return err
}
