package shop

import (
	"cmp"
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the features of dataflow: views, processes, an invariant, and queries over indexed states. Several have no
// Write, and show what the feature "Set" (variables.go) writes to Tags. The row "broken" of command life uses Spoil to make
// background work fail.

type tagged = flow.Entry[string, int64]

// Sums adds the positive tags of each key up.
var (
	positive = flow.Filter("positive", flow.Each(Tags), func(t tagged) bool { return t.Value > 0 })
	Sums     = flow.SumBy("sums", positive, func(t tagged) string { return t.Key }, func(t tagged) int64 { return t.Value })
)

// What processes write, and what the invariant reads.
var (
	Chart   = variable.Set[flow.Entry[string, int64]]("chart")
	Copies  = variable.By[string](variable.Set[int64]("copies"))
	Poured  = variable.By[string](variable.GCounter("poured"))
	Allowed = variable.By[string](variable.Register[uint64]("allowed"))
)

var charting = dataflow.Bind("charting", Sums, Chart)

var copying = dataflow.ForEach("copying", Tags, func(ctx context.Context, t *dataflow.Turn, key string) error {
	tags, err := Tags.At(t, key).All(ctx)
	if err != nil {
		return err
	}
	return Copies.At(t, key).Assign(ctx, tags)
})

var enough = dataflow.Invariant("enough", Poured, Allowed, func(ctx context.Context, c grains.Caller, key string) error {
	x := dataflow.CrossingOf(ctx)
	return book(c, "crossing", key).Note(ctx, int64(x.Threshold), x.ID)
})

// Spoil is an element of Spoiled, and the key of a Purchase. While the set has it, the view Tasted, the process tasting and
// the call of that purchase fail.
const Spoil = "cork"

// Spoiled is empty unless something is meant to fail.
var (
	Spoiled = variable.Set[string]("spoiled")
	Tasted  = flow.Filter("tasted", flow.From(Spoiled), func(s string) bool {
		if s == Spoil {
			panic("corked")
		}
		return true
	})
	tasting = dataflow.Process("tasting", func(ctx context.Context, t *dataflow.Turn) error { return spoiled(ctx, t, Spoil) })
)

func spoiled(ctx context.Context, p variable.Place, key string) error {
	if key != Spoil {
		return nil
	}

	is, err := Spoiled.On(p).Contains(ctx, key)
	if is {
		return ErrShut
	}

	return err
}

// Placed is an indexed state.
type Placed struct {
	Shop  string //grain:indexed
	Round int64  //grain:indexed
}

// Order has an index of each kind of state.
type Order interface {
	grains.Keyed[string]
	Place(ctx context.Context, p Placed) error
}

type order struct {
	grains.Implements[Order]
	booked txn.State[Placed]
	saved  grains.State[Placed]
}

func (o *order) Place(ctx context.Context, p Placed) error {
	o.saved.Value = p
	if err := o.saved.Save(ctx); err != nil {
		return err
	}

	return txn.Atomic(ctx, o, func(ctx context.Context) error {
		return o.booked.Update(ctx, func(to *Placed) error {
			*to = p
			return nil
		})
	})
}

// The orders of each shop, oldest first.
var (
	Booked = flow.OrderBy("booked", OrderBookedIndex,
		func(o OrderBookedRow) string { return o.Shop }, func(a, b OrderBookedRow) int { return cmp.Compare(a.Round, b.Round) })
	Saved = flow.OrderBy("saved", OrderSavedIndex,
		func(o OrderSavedRow) string { return o.Shop }, func(a, b OrderSavedRow) int { return cmp.Compare(a.Round, b.Round) })
)

// paged reads a query in small pages.
func paged[R comparable](ctx context.Context, g *dataflow.Group[string, R], round func(R) int64) (rounds []int64, _ error) {
	for after := ""; ; {
		page, err := g.Page(ctx, after, 3)
		for _, row := range page.Items {
			rounds = append(rounds, round(row))
		}

		after = page.Next
		if err != nil || after == "" {
			return rounds, err
		}
	}
}

// thresholds are the sums at which the invariant has acted.
func thresholds(rounds []int64) (sums []int64) {
	for i := range rounds {
		sums = append(sums, probe.Total(rounds[:i+1]))
	}
	return sums
}

func derived() []probe.Feature {
	const query = "query over txn.State"
	return []probe.Feature{{
		Name: "view", Of: "Set", Want: probe.Sum, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.ValuesAt(ctx, dataflow.On(u, Sums).All, u.Key)
		},
	}, {
		Name: "Bind", Of: "Set", Want: probe.Sum, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.ValuesAt(ctx, Chart.On(u).All, u.Key)
		},
	}, {
		Name: "process", Of: "Set", Want: marked, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.Sorted(Copies.At(u, u.Key).All(ctx))
		},
	}, {
		Name: "view of one variable", Want: probe.Count, Lags: true, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return Spoiled.On(u).Add(probe.Sure(ctx), fmt.Sprint(u.Round()))
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.One(dataflow.On(u, Tasted).Len(ctx))
		},
	}, {
		Name: "invariant", Want: thresholds, Lags: true, Read: noted("crossing"),
		Write: func(ctx context.Context, u probe.Use) error {
			ctx = probe.Sure(ctx)
			return u.Steps(
				func() error { return Allowed.At(u, u.Key).Set(ctx, uint64(probe.Total(u.Rounds))) },
				func() error { return Poured.At(u, u.Key).AddOnce(ctx, u.Once, uint64(u.Round())) })
		},
	}, {
		Name: query, Want: probe.Each, Lags: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return GetOrder(u, fmt.Sprint(u.Key, " ", u.Round())).Place(ctx, Placed{u.Key, u.Round()})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return paged(ctx, dataflow.In(u, Booked, u.Key), func(r OrderBookedRow) int64 { return r.Round })
		},
	}, {
		Name: "query over grains.State", Of: query, Want: probe.Each, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return paged(ctx, dataflow.In(u, Saved, u.Key), func(r OrderSavedRow) int64 { return r.Round })
		},
	}}
}
