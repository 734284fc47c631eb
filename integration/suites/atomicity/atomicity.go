// Package atomicity tests that a transaction commits all its work or none, that its context ends with it, and that txn.Retry and
// ErrAborted tell the truth. Its grain runs functions that the tests register.
package atomicity

import (
	"context"
	"sync"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

var (
	// Counts has a counter for each key.
	Counts = variable.By[string](variable.Counter("counts"))
	// Receipts is a stream without subscribers.
	Receipts = stream.By[string](stream.Of[int64]("receipts"))
	// Invoices is a store of files.
	Invoices = files.Of("invoices", files.Limits{})
)

// Account has a balance, and runs registered steps. grainc cannot see those steps, so only the silo checks their replies, as it
// does with the generated code of earlier releases.
type Account interface {
	grains.Keyed[string]
	// Add changes the balance in a transaction, and returns the new one.
	Add(ctx context.Context, amount int64) (int64, error)
	// Balance reads the balance in a transaction.
	Balance(ctx context.Context) (int64, error)
	// AddTwice commits two transactions.
	AddTwice(ctx context.Context, amount int64) (int64, error)
	// Statement is Add, and returns a map.
	Statement(ctx context.Context, amount int64) (map[int64]int64, error)
	// Run runs a step.
	Run(ctx context.Context, step int) (int64, error)
	// Show runs a step in a read-only method.
	//
	//grain:readonly
	Show(ctx context.Context, step int) (int64, error)
	// Repeat runs a step in an idempotent method.
	//
	//grain:idempotent
	Repeat(ctx context.Context, step int) (int64, error)
	// AddLater is Add as a durable call.
	//
	//grain:durable
	AddLater(ctx context.Context, amount int64) error
	// Poke does nothing, as a one-way call.
	//
	//grain:oneway
	Poke(ctx context.Context) error
	// Checkout raises the balance to 50 in a transaction, runs a step, and then raises it to 100 in another.
	//
	//grain:idempotent
	Checkout(ctx context.Context, step int) (int64, error)
	// AddDoubled is Add, and returns twice the balance. It is only idempotent if its transaction commits once.
	//
	//grain:idempotent
	AddDoubled(ctx context.Context, amount int64) (int64, error)
}

// steps has the functions that accounts can run. All silos of a test are in one process.
var steps struct {
	sync.Mutex
	all []func(context.Context, *account) (int64, error)
}

// Step registers a function, and returns its number.
func Step(run func(ctx context.Context, self *account) (int64, error)) int {
	steps.Lock()
	defer steps.Unlock()

	steps.all = append(steps.all, run)
	return len(steps.all) - 1
}

type account struct {
	grains.Implements[Account]
	balance txn.State[int64]
	note    grains.State[string]
}

func (a *account) Add(ctx context.Context, amount int64) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (int64, error) { return a.add(ctx, amount) })
}

func (a *account) add(ctx context.Context, amount int64) (now int64, err error) {
	err = a.balance.Update(ctx, func(balance *int64) error {
		*balance += amount
		now = *balance
		return nil
	})

	return now, err
}

func (a *account) Balance(ctx context.Context) (int64, error) {
	return txn.AtomicValue(ctx, a, a.balance.Read)
}

func (a *account) AddTwice(ctx context.Context, amount int64) (int64, error) {
	if _, err := a.Add(ctx, amount); err != nil {
		return 0, err
	}
	return a.Add(ctx, amount)
}

func (a *account) Statement(ctx context.Context, amount int64) (map[int64]int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (map[int64]int64, error) {
		balance, err := a.add(ctx, amount)
		lines := map[int64]int64{}
		for line := range int64(20) {
			lines[line] = balance
		}

		return lines, err
	})
}

func (a *account) Run(ctx context.Context, step int) (int64, error) {
	steps.Lock()
	run := steps.all[step]
	steps.Unlock()

	return run(ctx, a)
}

func (a *account) Show(ctx context.Context, step int) (int64, error)   { return a.Run(ctx, step) }
func (a *account) Repeat(ctx context.Context, step int) (int64, error) { return a.Run(ctx, step) }
func (a *account) Poke(context.Context) error                          { return nil }

func (a *account) AddLater(ctx context.Context, amount int64) error {
	_, err := a.Add(ctx, amount)
	return err
}

func (a *account) Checkout(ctx context.Context, step int) (int64, error) {
	if _, err := a.raiseTo(ctx, 50); err != nil {
		return 0, err
	}
	if _, err := a.Run(ctx, step); err != nil {
		return 0, err
	}

	return a.raiseTo(ctx, 100)
}

func (a *account) raiseTo(ctx context.Context, least int64) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (int64, error) {
		balance, err := a.balance.Read(ctx)
		if err != nil {
			return 0, err
		}
		return a.add(ctx, max(least-balance, 0))
	})
}

func (a *account) AddDoubled(ctx context.Context, amount int64) (int64, error) {
	balance, err := a.Add(ctx, amount)
	return 2 * balance, err
}
