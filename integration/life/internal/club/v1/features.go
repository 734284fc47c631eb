package club

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// Each feature here has data whose declaration changes in the second build, club/v2. What one build writes, the other must
// read. Command life calls Write and Read in each round; see package probe.

// Dropped names the feature that the next build lacks.
const Dropped = "variable that is dropped"

// Features lists the features of this build. Those of the next have the same names.
func Features() []probe.Feature {
	const element = "element whose fields change"
	return []probe.Feature{{
		Name: element, Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error {
			return Members.At(u, u.Key).Add(probe.Sure(ctx), Card{Round: int32(u.Round()), Owner: u.Key, Fax: "0100"})
		},
		Read: func(ctx context.Context, u probe.Use) (rounds []int64, _ error) {
			cards, err := Members.At(u, u.Key).All(probe.Sure(ctx))
			if err != nil {
				return nil, err
			}

			for c := range cards {
				if c.Owner == u.Key {
					rounds = append(rounds, int64(c.Round))
				}
			}

			return probe.Sorted(slices.Values(rounds), nil)
		},
	}, {
		Name: "list whose elements change", Want: probe.Each, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return Ranks.On(u).Append(probe.Sure(ctx), Card{Round: int32(u.Round()), Owner: u.Key, Fax: "0100"})
		},
		Read: func(ctx context.Context, u probe.Use) (rounds []int64, _ error) {
			cards, err := Ranks.On(u).All(probe.Sure(ctx))
			if err != nil {
				return nil, err
			}

			for c := range cards {
				if c.Owner == u.Key {
					rounds = probe.With(rounds, int64(c.Round)) // a Write may be repeated
				}
			}

			return rounds, nil
		},
	}, {
		Name: "view whose function changes", Of: element, Want: probe.Sum, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.ValuesAt(ctx, dataflow.On(u, Dues).All, u.Key)
		},
	}, {
		Name: "state that is migrated", Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error { return GetMember(u, u.Key).Enter(ctx, u.Round()) },
		Read:  func(ctx context.Context, u probe.Use) ([]int64, error) { return GetMember(u, u.Key).Rounds(ctx) },
	}, {
		Name: "subscriber that is renamed", Want: probe.Each, Lags: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return Visits.At(u, u.Key).Publish(ctx, Visit{Round: u.Round()})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetMember(u, u.Key).Visited(ctx) },
	}, {
		Name: "reminder that is renamed", Want: probe.Yes,
		Write: func(ctx context.Context, u probe.Use) error {
			return SetMemberRenew(ctx, GetMember(u, u.Key), grains.Cron(fmt.Sprintf("%d 6 1 1 *", u.Round()%60)))
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			all, err := grains.Reminders(ctx, GetMember(u, u.Key))
			return probe.One(len(all), err)
		},
	}, {
		// A run of the next version would wait at a silo of this build.
		Name: "saga that gains a step", Want: probe.Earlier, Lags: true, Single: true, Fragile: true,
		Write: func(ctx context.Context, u probe.Use) error {
			if u.Before() > 0 {
				if err := Admitted.Send(ctx, Join.At(u, fmt.Sprint(u.Before())), true); err != nil && !errors.Is(err, txn.ErrTooLate) {
					return err
				}
			}

			return Join.At(u, fmt.Sprint(u.Round())).Start(ctx, Application{Key: "joined", Round: u.Round()})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetMember(u, "joined").Rounds(ctx) },
	}, {
		Name: "family that is moved", Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error {
			return Badges.At(u, u.Key).Add(probe.Sure(ctx), u.Round())
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.Sorted(Badges.At(u, u.Key).All(probe.Sure(ctx)))
		},
	}, {
		Name: "variable that is moved", Want: probe.Sum, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return Euros.On(u).AddOnce(probe.Sure(ctx), u.Once, u.Round())
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(Euros.On(u).Value(probe.Sure(ctx)))
		},
	}, {
		Name: Dropped, Want: probe.Each, Fragile: true,
		Write: func(ctx context.Context, u probe.Use) error { return Taps.At(u, u.Key).Add(probe.Sure(ctx), u.Round()) },
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.Sorted(Taps.At(u, u.Key).All(probe.Sure(ctx)))
		},
	}}
}
