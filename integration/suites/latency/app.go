// Package latency has one operation of each sort, for the test that a healthy cluster serves a lone operation without waiting for a timer.
package latency

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Notes has the events of an Account.
var Notes = stream.By[string](stream.Of[string]("notes"))

// Account is the grain of all operations. Calls that nobody waits for report their arrival to a channel.
//
//grain:kind lone.Account
type Account interface {
	grains.Keyed[string]
	// Ping does nothing.
	Ping(ctx context.Context) error
	// Leave ends the activation.
	Leave(ctx context.Context) error
	// Relay calls Leave of another account, and then Ping.
	Relay(ctx context.Context, to string) error
	// Credit is a transaction of one grain.
	Credit(ctx context.Context) error
	// Pay is a transaction of two grains.
	Pay(ctx context.Context, to string) error
	// Balance is a transaction that only reads.
	Balance(ctx context.Context) (int64, error)
	//grain:oneway
	Poke(ctx context.Context) error
	//grain:ordered
	Put(ctx context.Context) error
	//grain:durable
	Post(ctx context.Context) error
}

// Arrivals gets a value for each one-way, ordered or durable call, and for each event.
type Arrivals chan struct{}

type account struct {
	grains.Implements[Account]
	arrivals Arrivals
	balance  txn.State[int64]
}

func newAccount(arrivals Arrivals) *account { return &account{arrivals: arrivals} }

func (a *account) Ping(context.Context) error { return nil }

func (a *account) Leave(context.Context) error {
	grains.Deactivate(a)
	return nil
}

// deactivationTime is just long enough for the next call to meet an activation that ends.
const deactivationTime = time.Nanosecond

func (a *account) OnDeactivate(context.Context) error {
	time.Sleep(deactivationTime)
	return nil
}

func (a *account) Relay(ctx context.Context, to string) error {
	other := GetAccount(a, to)
	return errors.Join(other.Leave(ctx), other.Ping(ctx))
}

func (a *account) Credit(ctx context.Context) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error { return a.add(ctx, 1) })
}

func (a *account) Pay(ctx context.Context, to string) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		if err := a.add(ctx, -1); err != nil {
			return err
		}

		return GetAccount(a, to).Credit(ctx)
	})
}

func (a *account) add(ctx context.Context, amount int64) error {
	return a.balance.Update(ctx, func(balance *int64) error {
		*balance += amount
		return nil
	})
}

func (a *account) Balance(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, a, a.balance.Read)
}

func (a *account) Poke(context.Context) error { return a.arrive() }
func (a *account) Put(context.Context) error  { return a.arrive() }
func (a *account) Post(context.Context) error { return a.arrive() }

//grain:subscribe Notes
func (a *account) OnNote(context.Context, string, stream.Position) error { return a.arrive() }

func (a *account) arrive() error {
	a.arrivals <- struct{}{}
	return nil
}

// Order is the data of a saga's run.
type Order struct {
	Account string
}

// Approved is the signal of Approval.
var Approved = txn.Signal[bool]("approved")

// ErrDeclined is the error of the last step of Declined.
var ErrDeclined = errors.New("declined")

// Steps has transactions only.
var Steps = txn.Saga("steps", txn.Step(credit, nil).Named("first"), txn.Step(credit, nil).Named("second"), txn.Step(credit, nil).Named("third"))

// Calls has calls outside of transactions.
var Calls = txn.Saga("calls", txn.Call(credit, nil).Named("first"), txn.Call(credit, nil).Named("second"))

// Declined is always compensated.
var Declined = txn.Saga("declined", txn.Step(credit, credit), txn.Step(decline, nil))

// Approval waits for a signal.
var Approval = txn.Saga("approval", txn.Await(Approved, approve, nil), txn.Step(credit, nil))

// Limited has a call that needs a permit.
var Limited = txn.Saga("limited", txn.Call(credit, nil).ConcurrencyLimit(1))

// Parent has one run of Steps as its child.
var Parent = txn.Saga("parent", txn.Children(Steps, 1, nextChild, childEnded))

func credit(ctx context.Context, c grains.Caller, o *Order) error {
	return GetAccount(c, o.Account).Credit(ctx)
}

func decline(context.Context, grains.Caller, *Order) error       { return ErrDeclined }
func approve(context.Context, grains.Caller, *Order, bool) error { return nil }
func nextChild(o *Order, i int) (Order, bool)                    { return *o, i == 0 }
func childEnded(*Order, int, Order, error)                       {}
