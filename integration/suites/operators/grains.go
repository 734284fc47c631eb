// Package operators tests the graphs that require generated code: all operators, and indexes over the states of grains.
package operators

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/shop"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Order has indexed fields in a grains.State.
//
//grain:kind flows.Order
type Order interface {
	grains.Keyed[int64]
	Set(ctx context.Context, d Details) error
	Clear(ctx context.Context) error
}

// Details is the state of an order.
type Details struct {
	//grain:indexed
	Shop   string
	Open   bool      //grain:indexed
	Placed time.Time //grain:indexed
	Note   string
}

type order struct {
	grains.Implements[Order]
	details grains.State[Details]
}

func (o *order) Set(ctx context.Context, d Details) error {
	o.details.Value = d
	return o.details.Save(ctx)
}

func (o *order) Clear(ctx context.Context) error { return o.details.Clear(ctx) }

// The open orders of each shop, newest first.
var (
	open   = flow.Filter("open", OrderDetailsIndex, func(o OrderDetailsRow) bool { return o.Open })
	newest = flow.OrderBy("newest", open, func(o OrderDetailsRow) string { return o.Shop },
		func(a, b OrderDetailsRow) int { return cmp.Compare(b.Placed, a.Placed) })
)

// Stored pages: the same as newest, and the tills by their sums.
var (
	latest = flow.StoreBy("latest", open, func(o OrderDetailsRow) string { return o.Shop }, func(o OrderDetailsRow) int64 { return -o.Placed })
	bySum  = flow.StoreBy("by-sum", TillSumIndex, func(TillSumRow) bool { return true }, func(t TillSumRow) int64 { return t.Value })
)

// till has a whole txn.State indexed. Its interface is of another package, and names its kind.
type till struct {
	grains.Implements[shop.Till]
	payments txn.State[int64]
	sum      txn.State[int64] //grain:indexed
}

func (t *till) Pay(ctx context.Context, cents int64, _ string) error {
	return txn.Atomic(ctx, t, func(ctx context.Context) error {
		if err := t.sum.Update(ctx, func(sum *int64) error {
			*sum += cents
			return nil
		}); err != nil {
			return err
		}

		return t.payments.Update(ctx, func(n *int64) error {
			*n++
			return nil
		})
	})
}

func (t *till) Receipt(ctx context.Context) (shop.Receipt, error) {
	sum, err := txn.AtomicValue(ctx, t, t.sum.Read)
	return shop.Receipt{Sum: sum}, err
}

// Poll watches a variable in a stream.
//
//grain:kind flows.Poll
type Poll interface {
	grains.Keyed[string]
	Vote(ctx context.Context) error
	Results(ctx context.Context) iter.Seq2[uint64, error]
}

var votes = variable.GCounter("votes")

type poll struct{ grains.Implements[Poll] }

func (p *poll) Vote(ctx context.Context) error { return votes.On(p).Add(ctx, 1) }

func (p *poll) Results(ctx context.Context) iter.Seq2[uint64, error] {
	return votes.On(p).Watch(ctx, nil)
}
