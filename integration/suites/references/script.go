package references

import (
	"context"
	"sync"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Runner runs the steps that a test has registered with [Step].
type Runner interface {
	grains.Keyed[string]
	// Plain runs a step, and keeps its turn.
	Plain(ctx context.Context, step int) error
	// Reentrant runs a step in a reentrant method.
	//
	//grain:reentrant
	Reentrant(ctx context.Context, step int) error
	// Add changes the balance in a transaction, and returns the new one.
	Add(ctx context.Context, amount int64) (int64, error)
	// AddLater is Add as a durable call.
	//
	//grain:durable
	AddLater(ctx context.Context, amount int64) error
}

// steps has the functions that runners can run. All silos of a test are in one process.
var steps struct {
	sync.Mutex
	all []func(context.Context, *runner) error
}

// Step registers a function, and returns its number.
func Step(run func(ctx context.Context, self *runner) error) int {
	steps.Lock()
	defer steps.Unlock()

	steps.all = append(steps.all, run)

	return len(steps.all) - 1
}

type runner struct {
	grains.Implements[Runner]
	balance txn.State[int64]
}

func (r *runner) Plain(ctx context.Context, step int) error {
	steps.Lock()
	run := steps.all[step]
	steps.Unlock()

	return run(ctx, r)
}

func (r *runner) Reentrant(ctx context.Context, step int) error { return r.Plain(ctx, step) }

func (r *runner) Add(ctx context.Context, amount int64) (int64, error) {
	return txn.AtomicValue(ctx, r, func(ctx context.Context) (int64, error) {
		err := r.balance.Update(ctx, func(balance *int64) error {
			*balance += amount
			return nil
		})
		if err != nil {
			return 0, err
		}

		return r.balance.Read(ctx)
	})
}

func (r *runner) AddLater(ctx context.Context, amount int64) error {
	_, err := r.Add(ctx, amount)
	return err
}
