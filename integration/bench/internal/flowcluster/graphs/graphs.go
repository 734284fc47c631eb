// Package graphs is what bench flow-cluster measures.
package graphs

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// Classes is how many elements the second input of the join has.
const Classes = 16

// Five operators, through which each positive number passes unchanged.
var (
	Numbers = variable.By[int64](variable.Set[int64]("numbers"))
	Known   = variable.Set[int64]("known")

	values   = flow.Map("values", flow.Each(Numbers), func(e flow.Entry[int64, int64]) int64 { return e.Value })
	positive = flow.Filter("positive", values, func(n int64) bool { return n > 0 })
	joined   = flow.Join("joined", positive, func(n int64) int64 { return n % Classes }, flow.From(Known), func(c int64) int64 { return c })
	firsts   = flow.Map("firsts", joined, func(p flow.Pair[int64, int64]) int64 { return p.A })
	Result   = flow.Distinct("result", firsts)
)

// Carts are many small variables.
var Carts = variable.By[int64](variable.Set[string]("carts"))

// Shops is over how many shops the orders are spread.
const Shops = 100

// Order is a grain with an indexed state.
type Order interface {
	grains.Keyed[int64]
	// Set stores the order. It belongs to the shop key % Shops.
	Set(ctx context.Context, open bool, placed int64) error
}

// Details is the state of an order.
type Details struct {
	Shop   int64 //grain:indexed
	Open   bool  //grain:indexed
	Placed int64 //grain:indexed
	Note   string
}

type order struct {
	grains.Implements[Order]
	details grains.State[Details]
}

func (o *order) Set(ctx context.Context, open bool, placed int64) error {
	o.details.Value = Details{o.Key() % Shops, open, placed, "leave it at the door"}
	return o.details.Save(ctx)
}

// The open orders of each shop, newest first.
var (
	open   = flow.Filter("open", OrderDetailsIndex, func(o OrderDetailsRow) bool { return o.Open })
	Newest = flow.OrderBy("newest", open, func(o OrderDetailsRow) int64 { return o.Shop },
		func(a, b OrderDetailsRow) int { return cmp.Compare(b.Placed, a.Placed) })
)
