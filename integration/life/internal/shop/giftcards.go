package shop

import (
	"context"
	"math/big"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// GiftCard has a state with an initial value, a stored reference, and a type that encodes itself.
type GiftCard interface {
	grains.Keyed[string]
	// Redeem sets the credit to zero, and notes the round in a notebook.
	//
	//grain:idempotent
	Redeem(ctx context.Context, round int64, in Notebook) error
	// Rounds returns the rounds that the notebook has, and then the highest round and the credit.
	Rounds(ctx context.Context) ([]int64, error)
}

// Redemption is what a gift card saves.
type Redemption struct {
	Highest *big.Int
	In      Notebook
}

type giftCard struct {
	grains.Implements[GiftCard]
	credit     txn.State[int64] // Zero is stored as no bytes, which must not bring the initial value back.
	redemption grains.State[Redemption]
}

func newGiftCard() *giftCard {
	return &giftCard{credit: txn.NewState[int64](1000), redemption: grains.NewState(Redemption{Highest: new(big.Int)})}
}

func (g *giftCard) Redeem(ctx context.Context, round int64, in Notebook) error {
	highest := max(round, g.redemption.Value.Highest.Int64())
	g.redemption.Value = Redemption{big.NewInt(highest), in}
	if err := g.redemption.Save(ctx); err != nil {
		return err
	}

	if err := in.Note(ctx, round, "redeemed"); err != nil {
		return err
	}

	return txn.Atomic(ctx, g, func(ctx context.Context) error {
		return g.credit.Update(ctx, func(credit *int64) error {
			*credit = 0
			return nil
		})
	})
}

func (g *giftCard) Rounds(ctx context.Context) (rounds []int64, err error) {
	saved := g.redemption.Value
	if saved.In == nil {
		return nil, nil
	}

	lines, err := saved.In.Lines(ctx)
	if err != nil {
		return nil, err
	}
	for _, line := range lines {
		rounds = append(rounds, line.Round)
	}
	slices.Sort(rounds)

	credit, err := txn.AtomicValue(ctx, g, g.credit.Read)

	return append(rounds, saved.Highest.Int64(), credit), err
}

func giftCards() []probe.Feature {
	noCredit := func([]int64) []int64 { return []int64{0} }

	return []probe.Feature{{
		Name: "initial value, stored reference and big.Int",
		Want: probe.Both(probe.Both(probe.Each, probe.Last), noCredit),
		Write: func(ctx context.Context, u probe.Use) error {
			return GetGiftCard(u, u.Key).Redeem(ctx, u.Round(), book(u, "gift card", u.Key))
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetGiftCard(u, u.Key).Rounds(ctx) },
	}}
}
