package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// Each round makes a List with a new key, and adds itself to the Steps of the board in the same group.
const board = "board/"

// pin makes that group, and one that is refused.
func pin(ctx context.Context, n *edge.Node, round int64) error {
	card := List.At(n, fmt.Sprint(board, round))
	total := Steps.At(n, board)
	return errors.Join(
		n.Create(ctx, card),
		n.Group(ctx, func(ctx context.Context) error {
			return errors.Join(card.Add(ctx, round, -round), total.Add(ctx, round), card.Remove(ctx, -round))
		}),
		n.Group(ctx, func(ctx context.Context) error {
			return errors.Join(total.Add(ctx, 1000), Secrets.At(n, board).Add(ctx, round))
		}))
}

// pinned reads all cards of the board.
func pinned(ctx context.Context, n *edge.Node, _ probe.Use) (rounds []int64, _ error) {
	cards := edge.Prefix(n, List, board)
	if err := n.Hold(ctx, cards); err != nil {
		return nil, err
	}

	keys, err := cards.Keys(ctx)
	for _, key := range keys {
		card, err := List.At(n, key).All(ctx)
		if err != nil {
			return nil, err
		}
		rounds = slices.AppendSeq(rounds, card)
	}

	slices.Sort(rounds)
	return rounds, err
}

func groups() []probe.Feature {
	const group, device = "group of changes with a new key", "pinboard"
	return []probe.Feature{{
		Name: group, Want: probe.Sum, Lags: true, Single: true, OnDevice: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return u.Steps(
				func() error {
					return u.OnDevice(ctx, device, false, func(n *edge.Node) error { return pin(ctx, n, u.Round()) })
				},
				func() error { return u.OnDevice(ctx, device, true, func(n *edge.Node) error { return n.Flush(ctx) }) })
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(Steps.At(u, board).Value(ctx))
		},
	}, {
		Name: "range on a device", Of: group, Want: probe.Each, Lags: true, Single: true, Read: onPhone(pinned),
	}}
}
