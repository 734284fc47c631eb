// Package sagas tests sagas, and the behaviours of Orleans' transaction test kit, on clusters in memory.
package sagas

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the sagas of the tests. A step that is a transaction writes its name into a Diary. A step that is a call sends a
// request through a Gate to the World, which the test implements. So a test sees which steps and compensations have run, and how
// often.

//go:generate go tool grainc .

// Errors of steps.
var (
	ErrSoldOut  = errors.New("sold out")
	ErrDeclined = errors.New("declined")
)

// Trip is the data of a run.
type Trip struct {
	Fails   string   // the step that returns an error
	Made    []string // the functions that have succeeded
	Note    string
	Insured bool
}

// Approved is a signal with the name of who approves.
var Approved = txn.Signal[string]("approved")

// Travel has two transactions and two calls with compensations, and a last transaction.
var Travel = txn.Saga("travel",
	txn.Step(seat, unseat), txn.Call(pay, refund), txn.Step(room, unroom), txn.Call(mail, unmail), txn.Step(confirm, nil))

// Leave waits for a signal.
var Leave = txn.Saga("leave", txn.Step(seat, unseat), txn.Await(Approved, approve, nil), txn.Step(confirm, nil))

func seat(ctx context.Context, c grains.Caller, t *Trip) error    { return note(ctx, c, t, "seat") }
func unseat(ctx context.Context, c grains.Caller, t *Trip) error  { return note(ctx, c, t, "unseat") }
func room(ctx context.Context, c grains.Caller, t *Trip) error    { return note(ctx, c, t, "room") }
func unroom(ctx context.Context, c grains.Caller, t *Trip) error  { return note(ctx, c, t, "unroom") }
func confirm(ctx context.Context, c grains.Caller, t *Trip) error { return note(ctx, c, t, "confirm") }
func pay(ctx context.Context, c grains.Caller, t *Trip) error     { return ask(ctx, c, t, "pay") }
func refund(ctx context.Context, c grains.Caller, t *Trip) error  { return ask(ctx, c, t, "refund") }
func mail(ctx context.Context, c grains.Caller, t *Trip) error    { return ask(ctx, c, t, "mail") }
func unmail(ctx context.Context, c grains.Caller, t *Trip) error  { return ask(ctx, c, t, "unmail") }

func approve(ctx context.Context, c grains.Caller, t *Trip, by string) error {
	t.Note = by
	return note(ctx, c, t, "approve")
}

// note writes into the run's diary. The step that is to fail does so afterwards.
func note(ctx context.Context, c grains.Caller, t *Trip, what string) error {
	if err := GetDiary(c, txn.TryOf(ctx).Run).Note(ctx, what); err != nil {
		return err
	}

	t.Made = append(t.Made, what)
	if t.Fails == what {
		return ErrSoldOut
	}

	return nil
}

// ask sends a request to the world. The step that is to fail does so afterwards.
func ask(ctx context.Context, c grains.Caller, t *Trip, what string) error {
	try := txn.TryOf(ctx)
	if err := GetGate(c, "").Ask(ctx, Request{try.Run, what, grains.CallKey(ctx), try.Key}); err != nil {
		return err
	}

	t.Made = append(t.Made, what)
	if t.Fails == what {
		return txn.Final(ErrDeclined)
	}

	return nil
}

// Request is what a call sends.
type Request struct{ Run, What, Key, StepKey string }

// World is what lies outside of the cluster.
type World interface {
	// Serve answers a request.
	Serve(ctx context.Context, r Request) error
	// Noted is told when a transaction has written into a diary, before the transaction commits.
	Noted(ctx context.Context, run, what string)
}

// Gate leads to the world.
type Gate interface {
	grains.Keyed[string]
	Ask(ctx context.Context, r Request) error
}

//grain:worker 64
type gate struct {
	grains.Implements[Gate]
	world World
}

func newGate(world World) *gate { return &gate{world: world} }

func (g *gate) Ask(ctx context.Context, r Request) error { return g.world.Serve(ctx, r) }

// Diary keeps what the transactions of one run have done.
type Diary interface {
	grains.Keyed[string]
	Note(ctx context.Context, what string) error
	//grain:readonly
	Notes(ctx context.Context) ([]string, error)
}

type diary struct {
	grains.Implements[Diary]
	notes txn.State[[]string]
	world World
}

func newDiary(world World) *diary { return &diary{world: world} }

func (d *diary) Note(ctx context.Context, what string) error {
	return txn.Atomic(ctx, d, func(ctx context.Context) error {
		defer d.world.Noted(ctx, d.Key(), what)
		return d.notes.Update(ctx, func(all *[]string) error {
			*all = append(*all, what)
			return nil
		})
	})
}

func (d *diary) Notes(ctx context.Context) ([]string, error) {
	return txn.AtomicValue(ctx, d, d.notes.Read)
}
