package contexts

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Attempt is what a context says about the background work that it serves.
type Attempt struct {
	Crossing    dataflow.Crossing
	Try         txn.Try
	SignalRound int
	Currency    Currency
	Retried     bool
}

// Currency is a dependency of the sagas.
type Currency string

// Confirmed is the signal of Billing.
var Confirmed = txn.Signal[bool]("confirmed")

func attemptOf(ctx context.Context) Attempt {
	attempt := Attempt{Crossing: dataflow.CrossingOf(ctx), Try: txn.TryOf(ctx), Retried: stream.Retried(ctx)}
	if attempt.Try.Saga != "" {
		attempt.SignalRound = Confirmed.Round(ctx)
		attempt.Currency = txn.Dependency[Currency](ctx)
	}

	return attempt
}

// Witness is a grain that background work calls.
type Witness interface {
	grains.Keyed[int64]
	// Ask returns the attempt that the last of a chain of further witnesses finds. Each adds a request value.
	Ask(ctx context.Context, further int) (Attempt, error)
}

type witness struct{ grains.Implements[Witness] }

var hop = grains.NewValue[string]("contexts.hop")

func (w *witness) Ask(ctx context.Context, further int) (Attempt, error) {
	if further == 0 {
		return attemptOf(ctx), nil
	}

	return GetWitness(w, NewID()).Ask(hop.With(ctx, "added"), further-1)
}

// Report compares the attempt of some work with those that its witnesses have found.
type Report struct {
	Own       Attempt
	Witnessed []Attempt
}

// reports has the last Report of the work with each id.
var reports sync.Map

// ReportOf returns the last report of the work with that id. It is zero if there is none.
func ReportOf(id int64) Report {
	stored, _ := reports.Load(id)
	report, _ := stored.(Report)

	return report
}

// askWitnesses asks so many witnesses that some are on this silo, and some on others.
func askWitnesses(ctx context.Context, c grains.Caller, id int64) error {
	report := Report{Own: attemptOf(ctx)}

	for i := range 30 {
		attempt, err := GetWitness(c, NewID()).Ask(ctx, i%3)
		if err != nil {
			return err
		}
		report.Witnessed = append(report.Witnessed, attempt)
	}
	reports.Store(id, report)

	return nil
}

// Shown has an invariant that asks witnesses.
var Shown = variable.By[int64](variable.GCounter("contexts-shown"))

var onShown = dataflow.Invariant("contexts-shown-thrice", Shown, variable.AtLeast(3), askWitnesses)

// Billing is a saga that asks witnesses in the second attempt of its second round.
var Billing = txn.Saga("contexts-billing",
	txn.Call(bill, nil).Retry(3, time.Second),
	txn.Await(Confirmed, confirm, nil).BackTo("bill", func(r *Run) bool { return r.Rounds < 2 }))

var errFirstAttempt = errors.New("the first attempt fails on purpose")

func bill(ctx context.Context, c grains.Caller, r *Run) error {
	r.Rounds = txn.TryOf(ctx).Round

	switch {
	case r.Rounds == 1:
		return nil
	case txn.TryOf(ctx).Failed == 0:
		return errFirstAttempt
	}

	return askWitnesses(ctx, c, r.ID)
}

func confirm(context.Context, grains.Caller, *Run, bool) error { return nil }

// Slow is a saga whose steps keep their run busy for ten seconds each, without regard to their context.
var Slow = txn.Saga("contexts-slow", txn.Step(dawdle, nil).After(time.Second).BackTo("dawdle", func(r *Run) bool { return r.Rounds < 4 }))

func dawdle(_ context.Context, _ grains.Caller, r *Run) error {
	r.Rounds++
	time.Sleep(10 * time.Second)

	return nil
}

// The streams of an Inbox. Its method for Poisoned fails until an event is retried as a dead letter.
var (
	Mail     = stream.By[int64](stream.Of[int64]("contexts-mail"))
	Poisoned = stream.By[int64](stream.Of[int64]("contexts-poisoned"))
)

// Inbox receives events.
type Inbox interface {
	grains.Keyed[int64]
	// Tenants returns the Tenant of each event that it has taken.
	Tenants(ctx context.Context) ([]string, error)
}

type inbox struct {
	grains.Implements[Inbox]
	tenants []string
}

func (b *inbox) Tenants(context.Context) ([]string, error) { return b.tenants, nil }

// OnMail is slow for the first event, so that the others travel in series.
//
//grain:subscribe Mail
func (b *inbox) OnMail(ctx context.Context, _ int64, _ stream.Position) error {
	if len(b.tenants) == 0 {
		time.Sleep(time.Second)
	}
	b.tenants = append(b.tenants, Tenant.Of(ctx))

	return nil
}

//grain:subscribe Poisoned
//grain:tries 1
func (b *inbox) OnPoisoned(ctx context.Context, _ int64, _ stream.Position) error {
	if !stream.Retried(ctx) {
		return errFirstAttempt
	}
	b.tenants = append(b.tenants, Tenant.Of(ctx))

	return askWitnesses(ctx, b, b.Key())
}
