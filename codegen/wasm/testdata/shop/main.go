// Command shop is a page whose package also declares what only silos run. Texts that begin with SILO must not be in its program.
package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/codegen/wasm/testdata/shop/billing"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

var (
	paid = txn.Signal[string]("paid")
	ship = txn.Step(func(context.Context, grains.Caller, *string) error { return errors.New("SILO-literal") }, fails("SILO-argument")).Named("ship")
	buy  = txn.Saga("buy",
		txn.Call(billing.Charge, generic).If(func(s *string) bool { return strings.HasPrefix(*s, "SILO-if") }),
		billing.Patient(reserve),
		txn.Await(paid, func(context.Context, grains.Caller, *string, string) error { return errors.New("SILO-await") }, nil),
		txn.Children(txn.Ref[string]("buy"), 2, nextPart, func(s *string, _ int, _ string, _ error) { *s = "SILO-ended" }),
		txn.Children(billing.Invoice, 1, func(*string, int) (billing.Bill, bool) { return billing.Bill{To: "SILO-bill"}, false }, nil),
		txn.Call(notify, nil).RateLimit(5, time.Second).LimitBy(func(s *string) string { return *s + "SILO-limit" }).
			Else(func(s *string, _ error) { *s = "SILO-else" }).
			BackTo("notify", func(s *string) bool { return strings.HasPrefix(*s, "SILO-again") }),
		ship,
	).Version(2).Moves(1, func(*string) error { return errors.New("SILO-moves") }).Finishes(1, txn.Step(fails("SILO-finishes"), nil).Named("old"))
)

func reserve(context.Context, grains.Caller, *string) error { return errors.New("SILO-helper") }

func nextPart(*string, int) (string, bool) { return "SILO-next", false }

func notify(ctx context.Context, _ grains.Caller, _ *string) error {
	return txn.Dependency[func(string) error](ctx)("SILO-dependency")
}

func generic[T any](context.Context, grains.Caller, *T) error { return errors.New("SILO-generic") }

func fails(why string) txn.Action[string] {
	return func(context.Context, grains.Caller, *string) error { return errors.New(why) }
}

var (
	visits = variable.By[string](variable.GCounter("visits"))
	before = variable.Set[string]("before")
	after  = variable.Set[string]("after")

	suggest = dataflow.Process("suggest", func(context.Context, *dataflow.Turn) error { return errors.New("PAGE-process") })
	rank    = dataflow.ForEach("rank", visits, func(context.Context, *dataflow.Turn, string) error { return errors.New("SILO-process") }, dataflow.Round(time.Minute))
	arm     = dataflow.TriggerEach("arm", visits, func(context.Context, grains.Caller, string) error { return errors.New("SILO-trigger") })
	enough  = dataflow.Invariant("enough", visits, variable.AtLeast(3), func(context.Context, grains.Caller, string) error { return errors.New("SILO-invariant") })
	carry   = dataflow.Move("carry", before, after, func(s string) string { return s + "SILO-move" })

	allowed = []rules.Rule{
		rules.Read(visits, func(context.Context, rules.Request[string]) (bool, error) { return false, errors.New("SILO-rule") }),
	}
)

func main() {
	text := wire.StringCodec[string]()
	for _, k := range append(txn.SagaKinds(buy, text, nil, paid.Codec(text)), suggest.Kind(), arm.Kind()) {
		println(k.Name(), k.Grain() != nil)
	}
}
