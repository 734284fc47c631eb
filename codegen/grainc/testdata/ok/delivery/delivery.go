// Package delivery has sagas with loops, children, references and dependencies.
package delivery

import (
	"context"
	"io"
	"time"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/delivery/packing"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

type Order struct {
	Boxes, Sealed, Visits int
	Carrier               string
}

type (
	Carrier string
	SMSText func(Order) string
)

var (
	Signed = txn.Signal[bool]("signed")

	Deliver = txn.Saga("deliver",
		txn.Children(packing.Pack, 2, nextBox, countBox),
		txn.Call(book, nil).RateLimit(5, time.Second).ConcurrencyLimit(2).LimitBy(carrierOf).PauseOnFailure().Pivot(),
		txn.Step(visit, nil),
		txn.Await(Signed, sign, nil).Timeout(time.Hour).Else(func(*Order, error) {}).BackTo("visit", func(o *Order) bool { return o.Visits < 2 }),
	)

	Split = txn.Saga("split",
		txn.Children(txn.Ref[Order]("split"), 1, noOrder, nil),
		txn.Children(deliverRef, 1, noOrder, nil),
		txn.Children(Deliver, 1, noOrder, nil).Named("again"),
	)
)

// These declare nothing.
var (
	deliverRef = txn.Ref[Order]("deliver")
	_          = txn.Ref[packing.Box]("pack")
	assigned   txn.SagaOf[Order]
)

func init() { assigned = Deliver }

func nextBox(o *Order, i int) (packing.Box, bool) { return packing.Box{}, i < o.Boxes }
func noOrder(*Order, int) (Order, bool)           { return Order{}, false }
func carrierOf(o *Order) string                   { return o.Carrier }

func countBox(o *Order, _ int, b packing.Box, _ error) {
	if b.Sealed {
		o.Sealed++
	}
}

func book(ctx context.Context, _ grains.Caller, o *Order) error {
	_, err := io.WriteString(txn.Dependency[io.Writer](ctx), txn.Dependency[SMSText](ctx)(*o))
	return err
}

func visit(ctx context.Context, _ grains.Caller, o *Order) error {
	o.Visits++
	o.Carrier = string(txn.Dependency[Carrier](ctx))
	return nil
}

func sign(ctx context.Context, _ grains.Caller, _ *Order, _ bool) error {
	_, err := io.WriteString(txn.Dependency[io.Writer](ctx), "signed")
	return err
}

type Depot interface {
	grains.Keyed[string]
	Carrier(ctx context.Context) (Carrier, error)
}

type depot struct {
	grains.Implements[Depot]
	carrier Carrier
}

// The steps share the parameter carrier, which has the name of its type. They do not share log.
func newDepot(log io.Writer, carrier Carrier) *depot { return &depot{carrier: carrier} }

func (d *depot) Carrier(context.Context) (Carrier, error) { return d.carrier, nil }

// Kinds calls Grains, so grainc must know its parameters before it has written it.
func Kinds(carrier Carrier, texts io.Writer) []grains.Kind {
	text := func(Order) string { return "booked with " + string(carrier) }
	return append(packing.Grains(), Grains(io.Discard, carrier, text, texts)...)
}
