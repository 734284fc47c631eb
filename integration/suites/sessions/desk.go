// Package sessions tests clients against real silos: those by WebSocket, and the rules that they share with clients by port.
// It has a grain with every kind of method.
package sessions

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Probe is called with the name of a method when that has done its work, before it returns.
type Probe func(ctx context.Context, method string)

// The variables, and a view of one.
var (
	Stock   = variable.BoundedCounter("sessions.stock")
	Numbers = variable.Set[int64]("sessions.numbers")
	Even    = flow.Filter("sessions.even", flow.From(Numbers), func(n int64) bool { return n%2 == 0 })
)

// Bell is an observer.
type Bell interface {
	grains.Observer
	Rung(ctx context.Context, n int64)
}

// Desk keeps a sum.
type Desk interface {
	grains.Keyed[int64]
	// Add adds to the sum in a transaction, and returns the sum.
	Add(ctx context.Context, n int64) (int64, error)
	// AddAgain is Add, and may be repeated.
	//grain:idempotent
	AddAgain(ctx context.Context, n int64) (int64, error)
	//grain:readonly
	Sum(ctx context.Context) (int64, error)
	//grain:oneway
	Poke(ctx context.Context) error
	// Count yields the numbers below n.
	Count(ctx context.Context, n int64) iter.Seq2[int64, error]
	// Ring calls an observer.
	Ring(ctx context.Context, b BellRef, n int64) error
	// Echo returns its argument.
	Echo(ctx context.Context, b []byte) ([]byte, error)
}

type desk struct {
	grains.Implements[Desk]
	sum   txn.State[int64]
	probe Probe
}

func newDesk(probe Probe) *desk { return &desk{probe: probe} }

func (d *desk) Add(ctx context.Context, n int64) (int64, error) {
	defer d.probe(ctx, "Add")

	return txn.AtomicValue(ctx, d, func(ctx context.Context) (sum int64, err error) {
		err = d.sum.Update(ctx, func(s *int64) error {
			*s += n
			sum = *s
			return nil
		})

		return sum, err
	})
}

func (d *desk) AddAgain(ctx context.Context, n int64) (int64, error) { return d.Add(ctx, n) }

func (d *desk) Sum(ctx context.Context) (int64, error) {
	defer d.probe(ctx, "Sum")
	return txn.AtomicValue(ctx, d, d.sum.Read)
}

func (d *desk) Poke(ctx context.Context) error {
	d.probe(ctx, "Poke")
	return nil
}

func (d *desk) Count(_ context.Context, n int64) iter.Seq2[int64, error] {
	return func(yield func(int64, error) bool) {
		for i := int64(0); i < n && yield(i, nil); i++ {
		}
	}
}

func (d *desk) Ring(ctx context.Context, b BellRef, n int64) error { return b.Rung(ctx, n) }

func (d *desk) Echo(ctx context.Context, b []byte) ([]byte, error) {
	d.probe(ctx, "Echo")
	return b, nil
}
