// Package errands is what the benchmark of sagas runs: its sagas, and three things that follow a commit.
package errands

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// bench sagas times the sagas Counting and Paying. It also times how soon a Lookout sees what a Flag has committed, in each
// Way.

//go:generate go tool grainc .

// Errand is the data of a run.
type Errand struct {
	Accounts []int64 // one for each step
	Made     int64
}

// Counting has steps that change only the run's data.
var Counting = txn.Saga("counting", txn.Step(count, nil).Named("first"), txn.Step(count, nil).Named("second"), txn.Step(count, nil).Named("third"))

// Paying has steps that each credit an account too.
var Paying = txn.Saga("paying", txn.Step(pay, nil).Named("first"), txn.Step(pay, nil).Named("second"), txn.Step(pay, nil).Named("third"))

// Brood is the data of a parent.
type Brood struct{ Children, Completed int }

// Calling has one call without a limit. The costs of children and of limits are compared with it.
var Calling = txn.Saga("calling", txn.Call(count, nil))

// Spawning has runs of Calling as its children, 100 at once.
var Spawning = txn.Saga("spawning", txn.Children(Calling, 100, nextChild, childEnded))

// SpawningMany is Spawning with ten times the children at once.
var SpawningMany = txn.Saga("spawning-many", txn.Children(Calling, 1000, nextChild, childEnded))

// Queueing has a call that few runs may make at once.
var Queueing = txn.Saga("queueing", txn.Call(count, nil).ConcurrencyLimit(8))

// Rate is how many calls per second Throttled makes for each first account.
const Rate = 5

// Throttled has a call with a rate limit.
var Throttled = txn.Saga("throttled", txn.Call(count, nil).RateLimit(Rate, time.Second).LimitBy(firstAccount))

func nextChild(b *Brood, i int) (Errand, bool) { return Errand{}, i < b.Children }

func childEnded(b *Brood, _ int, _ Errand, err error) {
	if err == nil {
		b.Completed++
	}
}

func firstAccount(e *Errand) string { return strconv.FormatInt(e.Accounts[0], 10) }

func count(_ context.Context, _ grains.Caller, e *Errand) error {
	e.Made++
	return nil
}

func pay(ctx context.Context, c grains.Caller, e *Errand) error {
	e.Made++
	return shop.GetAccount(c, shop.AccountID(e.Accounts[e.Made-1])).Credit(ctx, 1)
}

// Way is how a grain learns of a commit.
type Way string

// The ways.
const (
	ByQuery    Way = "a query"
	ByCall     Way = "a durable call"
	ByVariable Way = "a variable"
)

// Raised counts for ByVariable.
var Raised = variable.By[int64](variable.Counter("raised"))

// Heights has a group for each flag.
var Heights = flow.OrderBy("heights", FlagHeightIndex,
	func(r FlagHeightRow) int64 { return r.Key },
	func(a, b FlagHeightRow) int { return cmp.Compare(a.Value, b.Value) })

// Flag commits, and the Lookout with its key watches.
type Flag interface {
	grains.Keyed[int64]
	// Raise is one transaction.
	Raise(ctx context.Context, way Way) error
}

type flag struct {
	grains.Implements[Flag]
	height txn.State[int64] //grain:indexed
}

//grain:pipelined
func (f *flag) Raise(ctx context.Context, way Way) error {
	return txn.Atomic(ctx, f, func(ctx context.Context) error {
		switch way {
		case ByCall:
			return GetLookout(f, f.Key()).Hear(ctx)
		case ByVariable:
			return Raised.At(f, f.Key()).Add(ctx, 1)
		}

		return f.height.Update(ctx, func(h *int64) error {
			*h++
			return nil
		})
	})
}

// Lookout says what its silo knows of a Flag.
type Lookout interface {
	grains.Keyed[int64]
	//grain:durable
	Hear(ctx context.Context) error
	// Seen returns how often the flag was raised in that way.
	Seen(ctx context.Context, way Way) (int64, error)
}

type lookout struct {
	grains.Implements[Lookout]
	heard int64
}

func (l *lookout) Hear(context.Context) error {
	l.heard++
	return nil
}

func (l *lookout) Seen(ctx context.Context, way Way) (int64, error) {
	switch way {
	case ByCall:
		return l.heard, nil
	case ByVariable:
		return Raised.At(l, l.Key()).Value(ctx)
	}

	page, err := dataflow.In(l, Heights, l.Key()).Page(ctx, "", 1)
	if len(page.Items) == 0 {
		return 0, err
	}

	return page.Items[0].Value, err
}
