package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the features of transactions. Account.Book changes two accounts and two counters, publishes an event and makes a
// durable call, all in one transaction. The features with Of each read one of those effects. Desk and Drawer are co-located
// grains, and Archive has a large state.

// Only transactions change these variables.
var (
	Movements = variable.By[string](variable.Counter("movements"))
	Stock     = variable.By[string](variable.BoundedCounter("stock"))
	Bookings  = stream.By[string](stream.Of[Sale]("bookings"))
)

// Account keeps a txn.State.
type Account interface {
	grains.Keyed[string]
	// Enter reports whether the round is new.
	Enter(ctx context.Context, round int64) (bool, error)
	// Book does all that a transaction can do, once for each round. It takes from the stock what the round before has added.
	Book(ctx context.Context, round, before int64) error
	//grain:readonly
	Rounds(ctx context.Context) ([]int64, error)
}

type account struct {
	grains.Implements[Account]
	rounds txn.State[[]int64]
}

//grain:pipelined
func (a *account) Enter(ctx context.Context, round int64) (bool, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (isNew bool, err error) {
		err = a.rounds.Update(ctx, func(all *[]int64) error {
			isNew, *all = !slices.Contains(*all, round), probe.With(*all, round)
			return nil
		})
		return isNew, err
	})
}

func (a *account) Book(ctx context.Context, round, before int64) error {
	key := a.Key()
	other := savings(a, key)
	return txn.Planned(ctx, a, txn.Plan{other}, func(ctx context.Context) error {
		if isNew, err := a.Enter(ctx, round); err != nil || !isNew {
			return err
		}

		_, err := other.Enter(ctx, round)
		if err == nil && before > 0 {
			err = Stock.At(a, key).Take(ctx, uint64(before))
		}

		if err != nil {
			return err
		}

		return errors.Join(
			Stock.At(a, key).Add(ctx, uint64(round)), Movements.At(a, key).Add(ctx, round),
			Bookings.At(a, key).Publish(ctx, Sale{Round: round}), GetTill(a, key).Charge(ctx, "block", round, nil))
	})
}

//grain:pipelined
func (a *account) Rounds(ctx context.Context) ([]int64, error) {
	return txn.AtomicValue(ctx, a, a.rounds.Read)
}

func savings(c grains.Caller, key string) Account { return GetAccount(c, key+" savings") }

// Desk is in the group that its key names.
type Desk interface {
	grains.Keyed[string]
	// File enters a round here and in a drawer, in one transaction.
	File(ctx context.Context, round int64) error
	// Rounds returns those of the desk, and then those of the drawer.
	Rounds(ctx context.Context) ([]int64, error)
}

//grain:group key
//grain:place ledger
type desk struct {
	grains.Implements[Desk]
	rounds txn.State[[]int64]
}

//grain:pipelined
func (d *desk) File(ctx context.Context, round int64) error {
	return txn.Atomic(ctx, d, func(ctx context.Context) error {
		if err := d.rounds.Update(ctx, entering(round)); err != nil {
			return err
		}
		return GetDrawer(d, Volume{d.Key(), 2020}).File(ctx, round)
	})
}

//grain:pipelined
func (d *desk) Rounds(ctx context.Context) ([]int64, error) {
	return txn.AtomicValue(ctx, d, func(ctx context.Context) ([]int64, error) {
		own, err := d.rounds.Read(ctx)
		if err != nil {
			return nil, err
		}

		other, err := GetDrawer(d, Volume{d.Key(), 2020}).Rounds(ctx)
		return slices.Concat(own, other), err
	})
}

// Drawer is in the group that a field of its key names. Its methods are called in transactions.
type Drawer interface {
	grains.Keyed[Volume]
	File(ctx context.Context, round int64) error
	Rounds(ctx context.Context) ([]int64, error)
}

//grain:group Title
//grain:place ledger
type drawer struct {
	grains.Implements[Drawer]
	rounds txn.State[[]int64]
}

func (d *drawer) File(ctx context.Context, round int64) error {
	return d.rounds.Update(ctx, entering(round))
}
func (d *drawer) Rounds(ctx context.Context) ([]int64, error) { return d.rounds.Read(ctx) }

func entering(round int64) func(*[]int64) error {
	return func(all *[]int64) error {
		*all = probe.With(*all, round)
		return nil
	}
}

// Archive has a large txn.State, of which only differences are logged.
type Archive interface {
	grains.Keyed[[16]byte]
	Mark(ctx context.Context, round int64) error
	Marked(ctx context.Context) ([]int64, error)
}

type archive struct {
	grains.Implements[Archive]
	pages txn.State[[]string]
}

const pages = 2000

//grain:pipelined
func (a *archive) Mark(ctx context.Context, round int64) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		return a.pages.Update(ctx, func(all *[]string) error {
			for len(*all) < pages {
				*all = append(*all, fmt.Sprintf("page %d is left blank", len(*all)))
			}
			(*all)[round%pages] = strconv.FormatInt(round, 10)
			return nil
		})
	})
}

func (a *archive) Marked(ctx context.Context) (rounds []int64, _ error) {
	all, err := txn.AtomicValue(ctx, a, a.pages.Read)
	for _, page := range all {
		if n, err := strconv.ParseInt(page, 10, 64); err == nil {
			rounds = append(rounds, n)
		}
	}

	return append(rounds, int64(len(all))), err
}

func transactions() []probe.Feature {
	const txnFeature = "atomic block"
	return []probe.Feature{{
		Name: txnFeature, Want: probe.Both(probe.Each, probe.Each),
		Write: func(ctx context.Context, u probe.Use) error {
			return GetAccount(u, u.Key).Book(Tenant.With(ctx, tenant), u.Round(), u.Before())
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return txn.ReadAtomic(ctx, u, func(ctx context.Context) ([]int64, error) {
				own, err := GetAccount(u, u.Key).Rounds(ctx)
				if err != nil {
					return nil, err
				}

				other, err := savings(u, u.Key).Rounds(ctx)
				return slices.Concat(own, other), err
			})
		},
	}, {
		Name: "group of grains", Want: probe.Both(probe.Each, probe.Each),
		Write: func(ctx context.Context, u probe.Use) error { return GetDesk(u, u.Key).File(ctx, u.Round()) },
		Read:  func(ctx context.Context, u probe.Use) ([]int64, error) { return GetDesk(u, u.Key).Rounds(ctx) },
	}, {
		Name: "counter of a block", Of: txnFeature, Want: probe.Sum, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(Movements.At(u, u.Key).Value(ctx))
		},
	}, {
		Name: "bounded counter of a block", Of: txnFeature, Want: probe.Last, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(Stock.At(u, u.Key).Count(ctx))
		},
	}, {
		Name: "event of a block", Of: txnFeature, Want: probe.Each,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return published(ctx, Bookings.At(u, u.Key), len(u.Rounds))
		},
	}, {
		Name: "durable call of a block", Of: txnFeature, Want: probe.Each, Lags: true, Read: noted("block"),
	}, {
		Name: "large txn.State", Single: true, Want: probe.Both(probe.Each, func([]int64) []int64 { return []int64{pages} }),
		Write: func(ctx context.Context, u probe.Use) error { return GetArchive(u, [16]byte{1}).Mark(ctx, u.Round()) },
		Read:  func(ctx context.Context, u probe.Use) ([]int64, error) { return GetArchive(u, [16]byte{1}).Marked(ctx) },
	}}
}
