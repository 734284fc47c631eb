// Package access tests what a session can reach at a silo, and how its rights end.
package access

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/presence"
	_ "github.com/martinelli-go/martinelli/grains/query" // so that devices can query
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// This file is the application behind the entry points through which a session reaches a silo. It has a variable, a view, a
// stream, presence, grains, an observer and a saga, so that the tests can try each kind of request.

//go:generate go tool grainc .

// Items has a list for each key.
var Items = variable.By[string](variable.Set[string]("items"))

// Lists has the items of all lists, by the key of their list.
var Lists = flow.Map("lists", flow.Each(Items), func(e flow.Entry[string, string]) flow.Entry[string, string] { return e })

// Sales has the amounts that each shop has sold.
var Sales = stream.By[string](stream.Of[int64]("sales"))

// Queue shows who waits in each shop.
var Queue = presence.By[string](presence.Of[Order]("queue"))

// Till adds up the sales of its shop.
//
//grain:kind doors.Till
type Till interface {
	grains.Keyed[string]
	Total(ctx context.Context) (int64, error)
	// Receipt returns the key of the call.
	Receipt(ctx context.Context) (string, error)
}

type till struct {
	grains.Implements[Till]
	total int64
	last  stream.Position
}

//grain:subscribe Sales
func (t *till) OnSale(_ context.Context, amount int64, at stream.Position) error {
	if at > t.last {
		t.total = t.total + amount
		t.last = at
	}
	return nil
}

func (t *till) Total(context.Context) (int64, error) { return t.total, nil }

func (t *till) Receipt(ctx context.Context) (string, error) { return grains.CallKey(ctx), nil }

// Lock counts wrong guesses.
//
//grain:kind doors.Lock
type Lock interface {
	grains.Keyed[string]
	Guess(ctx context.Context, code int64) (right bool, err error)
	// GuessAt guesses at another lock.
	GuessAt(ctx context.Context, other string, code int64) (right bool, err error)
	// Note adds to the items of its key, and changes no state.
	Note(ctx context.Context, text string) error
	//grain:readonly
	Wrong(ctx context.Context) (int64, error)
}

type lock struct {
	grains.Implements[Lock]
	wrong txn.State[int64]
}

func (l *lock) Guess(ctx context.Context, code int64) (bool, error) {
	if code == 7 {
		return true, nil
	}

	return false, txn.Atomic(ctx, l, func(ctx context.Context) error {
		return l.wrong.Update(ctx, func(n *int64) error {
			*n++
			return nil
		})
	})
}

func (l *lock) GuessAt(ctx context.Context, other string, code int64) (bool, error) {
	return GetLock(l, other).Guess(ctx, code)
}

func (l *lock) Note(ctx context.Context, text string) error {
	return Items.At(l, l.Key()).Add(ctx, text)
}

func (l *lock) Wrong(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, l, l.wrong.Read)
}

// Ear hears a bell.
type Ear interface {
	grains.Observer
	Hear(ctx context.Context)
}

// Bell calls observers.
//
//grain:kind doors.Bell
type Bell interface {
	grains.Keyed[string]
	Ring(ctx context.Context, ear EarRef) error
}

type bell struct{ grains.Implements[Bell] }

func (*bell) Ring(ctx context.Context, ear EarRef) error { return ear.Hear(ctx) }

// Order is the data of a run of Buy.
type Order struct{ Sent, Paid bool }

func send(_ context.Context, _ grains.Caller, o *Order) error {
	o.Sent = true
	return nil
}

func pay(_ context.Context, _ grains.Caller, o *Order) error {
	o.Paid = true
	return nil
}

// Buy sends the goods, and takes the money a minute later.
var Buy = txn.Saga("buy", txn.Step(send, nil), txn.Step(pay, nil).After(time.Minute))
