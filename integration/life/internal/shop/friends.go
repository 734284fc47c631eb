package shop

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// This file checks that one device can push the changes of another. The author writes offline, and passes the change to the
// carrier without a silo. The carrier pushes it. The author pushes it again in the next round, and it must count once.

// FriendPrefix begins the name of a device that has friends. Its name is its principal too.
const FriendPrefix = "friend-"

const author, carrier, outing = FriendPrefix + "author", FriendPrefix + "carrier", "outing"

// renew has a device get grants, and push its pending changes.
func renew(ctx context.Context, u probe.Use, name string) error {
	return u.OnDevice(ctx, name, true, func(n *edge.Node) error {
		return errors.Join(contact(ctx, n, outing), n.Share(ctx, List.At(n, outing), Steps.At(n, outing)))
	})
}

// passOn connects two devices until one has all changes that wait on the other.
func passOn(ctx context.Context, from, to *edge.Node) error {
	part, err := from.Pipe(to)
	if err != nil {
		return err
	}
	defer part()

	for status := range to.Watch(ctx) {
		if status.Pending == from.Status().Pending {
			break
		}
	}

	return ctx.Err()
}

func friends() []probe.Feature {
	return []probe.Feature{{
		// Its author pushes it again in the next round.
		Name: "change that a friend hands in", Want: probe.Both(marked, probe.Sum), Lags: true, Single: true, OnDevice: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return u.Steps(
				func() error { return errors.Join(renew(ctx, u, carrier), renew(ctx, u, author)) },
				func() error {
					return u.OnDevice(ctx, author, false, func(n *edge.Node) error { return walk(ctx, n, outing, u) })
				},
				func() error {
					return u.OnDevice(ctx, author, false, func(from *edge.Node) error {
						return u.OnDevice(ctx, carrier, false, func(to *edge.Node) error { return passOn(ctx, from, to) })
					})
				},
				func() error { return renew(ctx, u, carrier) })
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return walked(ctx, u, outing) },
	}}
}
