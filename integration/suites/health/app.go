// Package health is an application whose background work fails on demand. Its tests look at what administrators are told.
package health

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Broken makes all work fail. Hangs makes the process Wait ignore its context.
var Broken, Hangs atomic.Bool

// Secret stands for personal data. It is in each error.
const Secret = "card 4242"

// Work fails while Broken is set.
func Work() error {
	if Broken.Load() {
		return errors.New(Secret + " was declined")
	}
	return nil
}

func hang() {
	for Hangs.Load() {
		time.Sleep(time.Second)
	}
}

// Shop has all the background work that a grain can have.
//
//grain:kind mishaps.Shop
type Shop interface {
	grains.Keyed[string]
	// Open starts a timer.
	Open(ctx context.Context) error
	//grain:reminder
	Count(ctx context.Context, t grains.Tick) error
	//grain:durable
	Mail(ctx context.Context) error
}

type shop struct{ grains.Implements[Shop] }

func (s *shop) Open(context.Context) error {
	grains.KeepAlive(s, time.Hour)
	_, err := grains.Every(s, time.Second, func(context.Context) error { return Work() })
	return err
}

func (*shop) Count(context.Context, grains.Tick) error { return Work() }

func (*shop) Mail(context.Context) error { return Work() }

//grain:subscribe Sales
func (*shop) OnSale(context.Context, int64, stream.Position) error { return Work() }

// Till has durable state.
//
//grain:kind mishaps.Till
type Till interface {
	grains.Keyed[string]
	Ring(ctx context.Context) error
}

type till struct {
	grains.Implements[Till]
	rung grains.State[int64]
}

func (t *till) Ring(ctx context.Context) error {
	t.rung.Value++
	return t.rung.Save(ctx)
}

var (
	// Sales go to the shop of their key.
	Sales = stream.By[string](stream.Of[int64]("sales"))

	// Guests feed Shares.
	Guests = variable.Set[int64]("guests")
	// Shares fails for 0.
	Shares = flow.Map("shares", flow.From(Guests), func(n int64) int64 { return 100 / n })

	// Tables feed Seats.
	Tables = variable.Set[int64]("tables")
	// Seats fails for 0.
	Seats = flow.Map("seats", flow.From(Tables), func(n int64) int64 { return 100 / n })
	// Kept is what Keep writes.
	Kept = variable.Set[int64]("kept")
	// Keep copies Seats to Kept.
	Keep = dataflow.Bind("keep", Seats, Kept)

	// Orders feed the processes.
	Orders = variable.By[string](variable.Set[int64]("orders"))
	// Bill does Work for each order.
	Bill = dataflow.ForEach("bill", Orders, func(context.Context, *dataflow.Turn, string) error { return Work() })
	// Wait hangs in each turn.
	Wait = dataflow.ForEach("wait", Orders, func(context.Context, *dataflow.Turn, string) error {
		hang()
		return nil
	})
)

// Order is the data of Buy.
type Order struct{ Cents int64 }

// Buy has one step.
var Buy = txn.Saga("buy", txn.Call(pay, nil))

func pay(context.Context, grains.Caller, *Order) error { return Work() }
