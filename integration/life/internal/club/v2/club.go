// Package club is the part of the application of command life that changes, in its second build. Its lock file began as a
// copy of that of the first.
package club

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

//grain:dropped field Card.Fax
//grain:dropped state Patron.limit
//grain:dropped variable taps

// Card has a field that is wider, one that is renamed, and a new one.
type Card struct {
	Round int64
	//grain:was Owner
	Holder string
	Points int64
}

// The variables. Medals take the place of Badges, and Cents that of Euros.
var (
	Members = variable.By[string](variable.Set[Card]("members"))
	Ranks   = variable.MovableList[Card]("ranks")
	Badges  = variable.By[string](variable.GSet[int64]("badges"))
	Euros   = variable.Counter("euros")
	Medals  = variable.By[string](variable.Set[int64]("medals"))
	Cents   = variable.Counter("cents")

	moveBadges = dataflow.MoveEach("badges-to-medals", Badges, Medals, func(_ string, round int64) int64 { return round })
	moveEuros  = dataflow.Move("euros-to-cents", Euros, Cents, func(n int64) int64 { return 100 * n })
)

// Dues are twice as high now.
var Dues = flow.SumBy("dues", flow.Each(Members),
	func(e flow.Entry[string, Card]) string { return e.Key }, func(e flow.Entry[string, Card]) int64 { return 2 * e.Value.Round })

// Visit has a new field.
type Visit struct {
	Round  int64
	Guests int64
}

// Visits go to the patron of their key.
var Visits = stream.By[string](stream.Of[Visit]("visits"))

// Record has rounds as numbers.
type Record struct{ Rounds []int64 }

// RecordV1 is how the first build has stored a Record.
//
//grain:was Record
type RecordV1 struct{ Rounds string }

//grain:migrate
func parseRecord(old RecordV1) (r Record) {
	for text := range strings.FieldsSeq(old.Rounds) {
		n, _ := strconv.ParseInt(text, 10, 64) // anything else shows as 0
		r.Rounds = append(r.Rounds, n)
	}
	return r
}

//grain:migrate back
func printRecord(r Record) (old RecordV1) {
	for _, n := range r.Rounds {
		old.Rounds += fmt.Sprint(" ", n)
	}
	return old
}

// Patron has another name, and so have its reminder, its subscriber and one of its states.
//
//grain:was Member
//grain:kind club.Member
//grain:version 2
type Patron interface {
	grains.Keyed[string]
	Enter(ctx context.Context, round int64) error
	Rounds(ctx context.Context) ([]int64, error)
	Visited(ctx context.Context) ([]int64, error)
	//grain:was Renew
	//grain:reminder
	Prolong(ctx context.Context, t grains.Tick) error
}

type patron struct {
	grains.Implements[Patron]
	record txn.State[Record]
	//grain:was visits
	stays grains.State[[]int64]
}

func (p *patron) Enter(ctx context.Context, round int64) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		return p.record.Update(ctx, func(r *Record) error {
			r.Rounds = probe.With(r.Rounds, round)
			return nil
		})
	})
}

func (p *patron) Rounds(ctx context.Context) ([]int64, error) {
	r, err := txn.AtomicValue(ctx, p, p.record.Read)
	return r.Rounds, err
}

//grain:was OnVisit
//grain:subscribe Visits
func (p *patron) OnStay(ctx context.Context, v Visit, _ stream.Position) error {
	p.stays.Value = probe.With(p.stays.Value, v.Round)
	return p.stays.Save(ctx)
}

func (p *patron) Visited(context.Context) ([]int64, error)   { return p.stays.Value, nil }
func (p *patron) Prolong(context.Context, grains.Tick) error { return nil }

// Application has a new field.
type Application struct {
	Key     string
	Round   int64
	Greeted bool
}

// Admitted lets a run go on.
var Admitted = txn.Signal[bool]("admitted")

// Join has a new step, and takes the runs of the first version over.
var Join = txn.Saga("join", txn.Await(Admitted, admit, nil), txn.Step(greet, nil)).Version(2).Moves(1, nil)

func admit(ctx context.Context, c grains.Caller, a *Application, _ bool) error {
	return GetPatron(c, a.Key).Enter(ctx, a.Round)
}

func greet(_ context.Context, _ grains.Caller, a *Application) error {
	a.Greeted = true
	return nil
}
