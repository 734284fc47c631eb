package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// This file has one feature for each type of variable that has a handle of its own. lattices.go and texts.go have the
// others.

// A family of each type that has a handle of its own.
var (
	Tags    = variable.By[string](variable.Set[int64]("tags", variable.Split(2)))
	Barred  = variable.By[string](variable.RWSet[int64]("barred"))
	Ever    = variable.By[string](variable.GSet[int64]("ever", variable.Everywhere))
	Score   = variable.By[string](variable.Counter("score"))
	Seen    = variable.By[string](variable.GCounter("seen"))
	Seats   = variable.By[string](variable.BoundedCounter("seats"))
	Motto   = variable.By[string](variable.Register[string]("motto"))
	Scrap   = variable.By[string](variable.Register[int64]("scrap", variable.Replicas(1)))
	Votes   = variable.By[string](variable.MVRegister[int64]("votes"))
	Prices  = variable.By[string](variable.Map[int64, int64]("prices"))
	Stays   = variable.By[string](variable.Map[string, []time.Time]("stays"))
	Shelves = variable.By[string](variable.ORMap[int64, *crdt.SetStore[int64]]("shelves"))
	Open    = variable.By[string](variable.EWFlag("open"))
	Armed   = variable.By[string](variable.DWFlag("armed"))
)

// OneReplica names the feature whose data is lost with the directory of a silo.
const OneReplica = "variable with one replica"

// marked is the expected content of a collection to which each round n adds n and -n, and from which it removes the previous
// round's negative number.
func marked(rounds []int64) []int64 { return append([]int64{-probe.Last(rounds)[0]}, rounds...) }

type flag interface {
	Enable(ctx context.Context) error
	Disable(ctx context.Context) error
	On(ctx context.Context) (bool, error)
}

func toggled[H flag](name string, f variable.Family[string, H]) probe.Feature {
	return probe.Feature{
		Name: name, Want: probe.Odd,
		Write: func(ctx context.Context, u probe.Use) error {
			if len(u.Rounds)%2 == 1 {
				return f.At(u, u.Key).Enable(ctx)
			}
			return f.At(u, u.Key).Disable(ctx)
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return probe.Flag(f.At(u, u.Key).On(ctx)) },
	}
}

// surely has features write and read at a majority of the replicas.
func surely(all ...probe.Feature) []probe.Feature {
	for i, f := range all {
		all[i].Write = func(ctx context.Context, u probe.Use) error { return f.Write(probe.Sure(ctx), u) }
		all[i].Read = func(ctx context.Context, u probe.Use) ([]int64, error) { return f.Read(probe.Sure(ctx), u) }
	}
	return all
}

// spend takes all that the round before has added, whichever store has the rights now, and adds a new amount.
func spend(ctx context.Context, u probe.Use) error {
	seats := Seats.At(u, u.Key)
	return u.Steps(func() error {
		if u.Before() == 0 {
			return nil
		}

		err := seats.TakeOnce(ctx, u.Once, uint64(u.Before()))
		if errors.As(err, new(*crdt.NoRights)) {
			u.Once = new(variable.Once)
		}

		return err
	}, func() error { return seats.AddOnce(ctx, u.Once, uint64(u.Round())) })
}

type shelf = crdt.SetStore[int64]

var price = query.FieldOf(func(e *flow.Entry[int64, int64]) *int64 { return &e.Value })

// positivePrices reads them in pages of two.
func positivePrices(ctx context.Context, u probe.Use) (all []int64, _ error) {
	for q := query.Where(price.Gt(0)).OrderBy(price.Asc()).Size(2); ; {
		page, err := query.At(u, Prices, u.Key).Page(probe.Sure(ctx), q)
		for _, e := range page.Items {
			all = append(all, e.Value)
		}

		if page.Next == "" {
			return all, err
		}

		q = q.After(page.Next)
	}
}

func variables() []probe.Feature {
	return append(surely(probe.Feature{
		Name: "Set", Want: marked,
		Write: func(ctx context.Context, u probe.Use) error {
			return Tags.At(u, u.Key).Change(ctx, []int64{u.Round(), -u.Round()}, []int64{-u.Before()})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.Sorted(Tags.At(u, u.Key).All(ctx))
		},
	}, probe.Feature{
		Name: "RWSet", Want: marked,
		Write: func(ctx context.Context, u probe.Use) error {
			return Barred.At(u, u.Key).Change(ctx, []int64{u.Round(), -u.Round()}, []int64{-u.Before()})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.Sorted(Barred.At(u, u.Key).All(ctx))
		},
	}, probe.Feature{
		Name: "GSet on all silos", Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error { return Ever.At(u, u.Key).Add(ctx, u.Round()) },
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			for change, err := range Ever.At(u, u.Key).Watch(ctx, nil) {
				return probe.Sorted(slices.Values(change.Added), err)
			}
			return nil, fmt.Errorf("the watch has ended: %w", context.Cause(ctx))
		},
	}, probe.Feature{
		Name: "Counter", Want: probe.Times(-1),
		Write: func(ctx context.Context, u probe.Use) error {
			return Score.At(u, u.Key).AddOnce(ctx, u.Once, -u.Round())
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(Score.At(u, u.Key).Value(ctx))
		},
	}, probe.Feature{
		Name: "GCounter", Want: probe.Sum,
		Write: func(ctx context.Context, u probe.Use) error {
			return Seen.At(u, u.Key).AddOnce(ctx, u.Once, uint64(u.Round()))
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(Seen.At(u, u.Key).Value(ctx))
		},
	}, probe.Feature{
		Name: "Register", Want: probe.Last,
		Write: func(ctx context.Context, u probe.Use) error {
			return Motto.At(u, u.Key).Set(ctx, fmt.Sprint(u.Round()))
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			text, set, err := Motto.At(u, u.Key).Value(ctx)
			if err != nil || !set {
				return nil, err
			}
			return probe.One(strconv.Atoi(text))
		},
	}, probe.Feature{
		Name: OneReplica, Want: probe.Last, Fragile: true,
		Write: func(ctx context.Context, u probe.Use) error { return Scrap.At(u, u.Key).Set(ctx, u.Round()) },
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			n, _, err := Scrap.At(u, u.Key).Value(ctx)
			return probe.One(n, err)
		},
	}, probe.Feature{
		Name: "MVRegister", Want: probe.Last,
		Write: func(ctx context.Context, u probe.Use) error { return Votes.At(u, u.Key).Set(ctx, u.Round()) },
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			all, err := Votes.At(u, u.Key).Values(ctx)
			return slices.Compact(all), err // two tries of a Write may be concurrent
		},
	}, probe.Feature{
		Name: "Map", Want: marked,
		Write: func(ctx context.Context, u probe.Use) error {
			m := Prices.At(u, u.Key)
			n := u.Round()
			return errors.Join(m.Set(ctx, n, n), m.Set(ctx, -n, -n), m.Remove(ctx, -u.Before()))
		},
		Read: func(ctx context.Context, u probe.Use) (values []int64, _ error) {
			all, err := Prices.At(u, u.Key).All(ctx)
			if err != nil {
				return nil, err
			}

			for _, v := range all {
				values = append(values, v)
			}

			return probe.Sorted(slices.Values(values), nil)
		},
	}, probe.Feature{
		Name: "Map of slices", Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error {
			var days []time.Time
			for _, round := range u.Rounds {
				days = append(days, time.Unix(round, 0))
			}
			return Stays.At(u, u.Key).Set(ctx, "days", days)
		},
		Read: func(ctx context.Context, u probe.Use) (rounds []int64, _ error) {
			days, _, err := Stays.At(u, u.Key).Get(ctx, "days")
			for _, day := range days {
				rounds = append(rounds, day.Unix())
			}
			return rounds, err
		},
	}, probe.Feature{
		Name: "ORMap", Want: marked,
		Write: func(ctx context.Context, u probe.Use) error {
			m := Shelves.At(u, u.Key)
			put := func(key, n int64) error {
				return m.Update(ctx, key, func(s *shelf, as *crdt.Minter) crdt.Change[*shelf] { return s.Add(as, n) })
			}
			return errors.Join(put(1, u.Round()), put(-u.Round(), -u.Round()), m.Remove(ctx, -u.Before()))
		},
		Read: func(ctx context.Context, u probe.Use) (all []int64, _ error) {
			err := Shelves.At(u, u.Key).Read(ctx, func(m *crdt.ORMap[int64, *shelf]) {
				for _, s := range m.All() {
					all = slices.AppendSeq(all, s.All())
				}
			})

			return probe.Sorted(slices.Values(all), err)
		},
	}, toggled("EWFlag", Open), toggled("DWFlag", Armed)), probe.Feature{
		Name: "BoundedCounter", Want: probe.Last, Lags: true, Fragile: true, Write: spend,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(Seats.At(u, u.Key).Count(ctx))
		},
	}, probe.Feature{
		Name: "query of a Map", Of: "Map", Want: probe.Each, Read: positivePrices,
	}, probe.Feature{
		Name: "keys of a family", Of: "Set", Want: probe.Yes, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			for key, err := range Tags.Keys(ctx, u) {
				if err != nil || key == u.Key {
					return probe.Flag(true, err)
				}
			}

			return probe.Flag(false, nil)
		},
	})
}
