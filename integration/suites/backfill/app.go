package backfill

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// This file declares the grain, its codecs and its schema by hand, with package wire, where an application would have
// generated code. Build.Kinds returns them for one build. The grain has one method, which Do calls with an Op.

// Kind is that of the grain.
const Kind = "purses.Purse"

// Field is the number of a field of the grain.
type Field = uint32

// The fields. Each holds an amount.
const (
	Transactional Field = iota + 1
	Durable
	Journal // its amount is the sum of its events
)

// None is the amount of a field that holds nothing.
const None = -1

// amount is in euros in version 1. In version 2 it is 100 times the euros plus the constant change. That remainder shows
// that the amount was converted exactly once.
type amount struct {
	value int64
	note  string // only in version 1
}

const change = 7

// Fold implements grains.Folded.
func (a amount) Fold(amount) amount { panic("the build has the fold") }

var plain = wire.Codec[amount]{
	Append: func(b []byte, a amount) []byte { return wire.AppendString(wire.AppendInt(b, 1, a.value), 2, a.note) },
	Decode: func(b []byte) (a amount, err error) {
		err = wire.EachField(b, func(f wire.Field) (err error) {
			switch f.Number {
			case 1:
				a.value, err = f.Int()
			case 2:
				a.note, err = f.String()
			}

			return err
		})

		return a, err
	},
}

// Build is one build of the application.
type Build struct {
	// Number is 1, 2 or 3.
	Number int
	// Fields are those that it has. Default: all.
	Fields []Field
	// Converts is called with each amount that the migration converts. It may be nil.
	Converts func(euros int64)
	// Weight is what the fold multiplies events by, less 1. Fingerprint is that of the fold, or 0.
	Weight      int64
	Fingerprint uint64
	// Activations and Folds count, unless they are nil.
	Activations, Folds *atomic.Int64
	// Local puts each purse on the silo that calls it first.
	Local bool
	// Saga adds the saga of orders.
	Saga bool
}

func (b Build) codec() wire.Codec[amount] {
	switch b.Number {
	case 1:
		return plain
	case 2:
		return wire.Migrated(2, plain, plain, func(old amount) amount {
			if b.Converts != nil {
				b.Converts(old.value)
			}
			return b.amount(old.value, "")
		}, func(a amount) amount { return amount{value: a.value / 100} })
	}

	return wire.Since(2, plain)
}

func (b Build) amount(euros int64, note string) amount {
	if b.Number == 1 {
		return amount{euros, note}
	}
	return amount{value: 100*euros + change}
}

func (b Build) euros(a amount) (int64, error) {
	switch {
	case b.Number == 1:
		return a.value, nil
	case a.value == 0:
		return None, nil
	case a.value%100 != change:
		return 0, fmt.Errorf("%d cents were not converted exactly once", a.value)
	}

	return a.value / 100, nil
}

// Encode returns an amount as the build stores it.
func (b Build) Encode(euros int64) []byte { return b.codec().Append(nil, b.amount(euros, "")) }

// Decode reads what Encode returns.
func (b Build) Decode(stored []byte) (euros int64, err error) {
	a, err := b.codec().Decode(stored)
	if err != nil {
		return 0, err
	}
	return b.euros(a)
}

// orders has a saga that waits for its end, and then adds a tip to its amount.
type orders struct {
	saga txn.SagaOf[amount]
	end  txn.SignalOf[struct{}]
	tip  txn.SignalOf[amount]
}

// order is a struct because each build has codecs of its own, so grainc must not take the saga for a declaration.
var order = func() (o orders) {
	o.end = txn.Signal[struct{}]("end")
	o.tip = txn.Signal[amount]("tip")
	o.saga = txn.Saga("order",
		txn.Await(o.end, func(context.Context, grains.Caller, *amount, struct{}) error { return nil }, nil),
		txn.Await(o.tip, func(_ context.Context, _ grains.Caller, sum *amount, tip amount) error {
			sum.value += tip.value - change
			return nil
		}, nil),
	)

	return o
}()

// StartOrder starts a run with an amount, and sends it a tip, at a silo of this build.
func (b Build) StartOrder(ctx context.Context, c grains.Caller, id string, euros, tipped int64) error {
	if err := order.saga.At(c, id).Start(ctx, b.amount(euros, "")); err != nil {
		return err
	}
	return order.tip.Send(ctx, order.saga.At(c, id), b.amount(tipped, ""))
}

// EndOrder returns the amount of a run with its tip. It requires a build with cents.
func (b Build) EndOrder(ctx context.Context, c grains.Caller, id string) (euros int64, err error) {
	if err := order.end.Send(ctx, order.saga.At(c, id), struct{}{}); err != nil {
		return 0, err
	}

	a, err := order.saga.At(c, id).Wait(ctx)
	if err != nil {
		return 0, err
	}

	return b.euros(a)
}

// Kinds returns the kinds of the build.
func (b Build) Kinds() []grains.Kind {
	if b.Fields == nil {
		b.Fields = []Field{Transactional, Durable, Journal}
	}

	codec := b.codec()
	part := wire.PartSchema{Types: [][]string{{"int64"}, {"int64", "int64"}, {"", "int64"}}[b.Number-1]}
	if b.Number == 2 {
		part.Back = 1
	}

	schema := &wire.Schema{Kinds: []wire.KindSchema{{Name: Kind, Is: wire.IsGrain, Key: "string"}}}
	for _, f := range b.Fields {
		part.Number = f
		part.Name = names[f]
		part.Is = [...]wire.Sort{1: wire.IsTxnState, wire.IsState, wire.IsJournal}[f]
		schema.Kinds[0].Parts = append(schema.Kinds[0].Parts, part)
	}

	kinds := []grains.Kind{wire.NewKind(Kind, wire.KindOptions{PreferLocal: b.Local}, func(at *wire.Grain) *purse {
		p := &purse{build: &b}
		for _, f := range b.Fields {
			switch f {
			case Transactional:
				wire.Bind(at, f, names[f], &p.transactional, codec)
			case Durable:
				wire.Keep(at, f, names[f], &p.durable, &p.durable.Value, codec)
			case Journal:
				wire.KeepJournal(at, f, names[f], &p.journal, plain, codec, b.fold)
				wire.FoldIs(&p.journal, b.Fingerprint)
			}
		}

		return p
	}, method)}

	if b.Saga {
		part.Number = 0
		part.Name = ""
		part.Is = wire.IsData
		signal := part
		signal.Name = "tip"
		signal.Is = wire.IsSignal

		schema.Kinds = append(schema.Kinds, wire.KindSchema{
			Name:  txn.SagaPrefix + "order",
			Is:    wire.IsSaga,
			Key:   "string",
			Parts: []wire.PartSchema{part, signal},
		})

		kinds = append(kinds, txn.SagaKinds(order.saga, codec, nil, order.end.Codec(wire.EmptyCodec), order.tip.Codec(codec))...)
	}

	return wire.WithSchema(schema, kinds)
}

var names = [...]string{Transactional: "coins", Durable: "notes", Journal: "receipts"}

// fold sums euros, in all builds.
func (b Build) fold(sum, event amount) amount {
	if b.Folds != nil {
		b.Folds.Add(1)
	}

	euros, err := b.euros(event)
	if err != nil {
		panic(err)
	}

	return amount{value: sum.value + (1+b.Weight)*euros}
}

type purse struct {
	wire.Grain
	build         *Build
	transactional txn.State[amount]
	durable       grains.State[amount]
	journal       grains.Journal[amount, amount]
}

// OnActivate counts.
func (p *purse) OnActivate(context.Context) error {
	if p.build.Activations != nil {
		p.build.Activations.Add(1)
	}
	return nil
}

// Op is a call of a purse.
type Op struct {
	Field Field
	// Set replaces the amount by Euros, or appends that to the journal. None clears the durable state.
	Set   bool
	Euros int64
	Note  string
	// Events makes the result that of the journal's events, instead of its state.
	Events bool
}

// Do makes a call, and returns the amount before it.
func Do(ctx context.Context, c grains.Caller, key string, op Op) (euros int64, err error) {
	a, err := wire.Call(ctx, wire.NewRef(c, Kind, key), method, op)
	return a.value, err
}

var method = &wire.Method[Op, amount]{
	Number: 1, Name: "Do", Result: plain,
	Args: wire.Codec[Op]{
		Append: func(b []byte, op Op) []byte {
			b = wire.AppendBool(wire.AppendUint(b, 3, op.Field), 4, op.Set)
			return plain.Append(wire.AppendBool(b, 5, op.Events), amount{op.Euros, op.Note})
		},
		Decode: func(b []byte) (op Op, err error) {
			err = wire.EachField(b, func(f wire.Field) (err error) {
				switch f.Number {
				case 1:
					op.Euros, err = f.Int()
				case 2:
					op.Note, err = f.String()
				case 3:
					op.Field, err = wire.DecodeUint[Field](f)
				case 4:
					op.Set, err = f.Bool()
				case 5:
					op.Events, err = f.Bool()
				}

				return err
			})

			return op, err
		},
	},
	Do: func(ctx context.Context, impl any, op Op) (amount, error) {
		euros, err := impl.(*purse).do(ctx, op)
		return amount{value: euros}, err
	},
}

func (p *purse) do(ctx context.Context, op Op) (before int64, err error) {
	b := p.build
	next := b.amount(op.Euros, op.Note)
	switch {
	case op.Field == Transactional:
		err = txn.Atomic(ctx, p, func(ctx context.Context) error {
			a, err := p.transactional.Read(ctx)
			if err == nil {
				before, err = b.euros(a)
			}

			if err != nil || !op.Set {
				return err
			}

			return p.transactional.Update(ctx, func(a *amount) error {
				*a = next
				return nil
			})
		})

		return before, err
	case op.Field == Durable:
		before, err = b.euros(p.durable.Value)
		if !p.durable.IsSaved() {
			before = None
		}

		if err != nil || !op.Set {
			return before, err
		}
		if op.Euros == None {
			return before, p.durable.Clear(ctx)
		}

		p.durable.Value = next
		return before, p.durable.Save(ctx)
	case op.Events:
		var sum amount
		for e, err := range p.journal.Events(ctx, 0) {
			if err != nil {
				return 0, err
			}
			sum = b.fold(sum, e)
		}

		return sum.value, nil
	}

	before = p.journal.State().value
	if op.Set {
		err = p.journal.Append(ctx, next)
	}

	return before, err
}
