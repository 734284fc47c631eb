package shop

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/presence"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// Shopper is somebody in an aisle.
type Shopper struct{ Round int64 }

// Aisles store nothing, so each round only shows that two members meet.
var Aisles = presence.By[string](presence.Of[Shopper]("aisles"))

var meeting = probe.Feature{
	Name: "presence", Want: probe.Each, Single: true, Read: noted("meeting"),
	Write: func(ctx context.Context, u probe.Use) error {
		var both [2]*presence.Member[Shopper]
		for i := range both {
			m, err := Aisles.Enter(ctx, u, u.Key)
			if err != nil {
				return err
			}
			defer m.Leave()

			both[i] = m
		}

		own := Shopper{u.Round()}
		if err := both[0].Set(own); err != nil {
			return err
		}

		for others, err := range both[1].Others(ctx) {
			if err != nil {
				return err
			}
			if slices.ContainsFunc(others, func(p presence.Peer[Shopper]) bool { return p.Value == own }) {
				return book(u, "meeting", u.Key).Note(ctx, own.Round, fmt.Sprint(own.Round))
			}
		}

		return cmp.Or(both[0].Err(), ctx.Err())
	},
}
