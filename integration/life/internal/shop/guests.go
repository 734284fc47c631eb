package shop

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// This file has the features of permissions: rules, the origin that an event carries, and the tickets that Revoke ends.

// Customer is the principal of the application's devices.
const Customer = "ada"

// Visits has the rounds in which each principal has come, and Reviews those of them that it has reviewed. A device hands
// Reviews back first, because of its name.
var (
	Visits  = variable.By[string](variable.Set[int64]("own-visits"))
	Reviews = variable.By[string](variable.Set[int64]("own-reviews"))
)

// Rules guard those two, and leave all else to [Authorize].
func Rules() []rules.Rule {
	visited := func(ctx context.Context, r rules.Request[string], round int64) (bool, error) {
		return Visits.At(r, r.Key).Contains(ctx, round)
	}
	return []rules.Rule{
		rules.Read(Visits, rules.Owner), rules.Write(Visits, rules.Owner),
		rules.Read(Reviews, rules.Owner), rules.Add(Reviews, rules.Owner, visited),
		rules.Admin(rules.ByPort), rules.Others(rules.Anybody),
	}
}

// ofClient turns a round into 0 if some work has lost its origin.
func ofClient(ctx context.Context, round int64) int64 {
	if !grains.OriginOf(ctx).Client {
		return 0
	}
	return round
}

// Usher looks at origins. Each activation reads all sales of its key again.
type Usher interface {
	grains.Keyed[string]
	// Caller returns the principal of the session that calls.
	Caller(ctx context.Context) (string, error)
	// Rounds returns those of the sales.
	Rounds(ctx context.Context) ([]int64, error)
}

type usher struct {
	grains.Implements[Usher]
	heard Heard
}

func (g *usher) OnActivate(context.Context) error {
	_, err := stream.Subscribe(g, Sales.At(g, g.Key()), stream.Start, g.onSale)
	return err
}

func (g *usher) onSale(ctx context.Context, s Sale, at stream.Position) error {
	g.heard.add(Sale{Round: ofClient(ctx, s.Round)}, at)
	return nil
}

func (g *usher) Caller(ctx context.Context) (string, error) {
	if origin := grains.OriginOf(ctx); origin.Session {
		return origin.Principal, nil
	}
	return "", ErrShut
}

func (g *usher) Rounds(context.Context) ([]int64, error) { return g.heard.Rounds, nil }

func guests() []probe.Feature {
	const lost = "owner of a lost device"
	return []probe.Feature{meeting, {
		Name: "origin of an event", Of: "event", Want: probe.Each, Lags: true, Single: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetUsher(u, u.Key).Rounds(ctx) },
	}, {
		Name: "change that a rule allows after another", Want: probe.Each, Lags: true, Single: true, OnDevice: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return u.OnDevice(ctx, "laptop", true, func(n *edge.Node) error {
				visits := Visits.At(n, Customer)
				reviews := Reviews.At(n, Customer)
				return u.Steps(
					func() error { return n.Hold(ctx, visits, reviews) },
					func() error { return errors.Join(visits.Add(ctx, u.Round()), reviews.Add(ctx, u.Round())) },
					func() error { return n.Flush(ctx) })
			})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.Sorted(Reviews.At(u, Customer).All(ctx))
		},
	}, {
		// Each round ends a ticket. No silo may give it out again.
		Name: "ticket that has ended", Want: probe.Each, Single: true, Fragile: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return u.Steps(
				func() error {
					ticket, err := u.Ticket(ctx, lost)
					if err != nil {
						return err
					}
					return book(u, "ticket", u.Key).Note(ctx, u.Round(), ticket)
				},
				func() error { return u.Revoke(ctx, lost) })
		},
		Read: func(ctx context.Context, u probe.Use) (rounds []int64, _ error) {
			present, err := u.Ticket(ctx, lost)
			if err != nil {
				return nil, err
			}

			ended, err := book(u, "ticket", u.Key).Lines(ctx)
			for _, l := range slices.DeleteFunc(slices.Clone(ended), func(l Line) bool { return l.Key == present }) {
				rounds = append(rounds, l.Round)
			}

			return rounds, err
		},
	}}
}
