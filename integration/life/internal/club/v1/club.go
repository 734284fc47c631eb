// Package club is the part of the application of command life that changes, in its first build.
package club

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Card is an element.
type Card struct {
	Round int32
	Owner string
	Fax   string
}

// The variables. The next build moves Badges and Euros, and drops Taps.
var (
	Members = variable.By[string](variable.Set[Card]("members"))
	Ranks   = variable.MovableList[Card]("ranks")
	Badges  = variable.By[string](variable.GSet[int64]("badges"))
	Euros   = variable.Counter("euros")
	Taps    = variable.By[string](variable.GSet[int64]("taps"))
)

// Dues adds the rounds of the cards up.
var Dues = flow.SumBy("dues", flow.Each(Members),
	func(e flow.Entry[string, Card]) string { return e.Key }, func(e flow.Entry[string, Card]) int64 { return int64(e.Value.Round) })

// Visit is an event.
type Visit struct{ Round int64 }

// Visits go to the member of their key.
var Visits = stream.By[string](stream.Of[Visit]("visits"))

// Record has rounds, with spaces between them.
type Record struct{ Rounds string }

// Member has a state that is retyped, one that is renamed, and one that is dropped.
type Member interface {
	grains.Keyed[string]
	Enter(ctx context.Context, round int64) error
	Rounds(ctx context.Context) ([]int64, error)
	Visited(ctx context.Context) ([]int64, error)
	//grain:reminder
	Renew(ctx context.Context, t grains.Tick) error
}

type member struct {
	grains.Implements[Member]
	record txn.State[Record]
	visits grains.State[[]int64]
	limit  grains.State[int64]
}

func (m *member) Enter(ctx context.Context, round int64) error {
	return txn.Atomic(ctx, m, func(ctx context.Context) error {
		return m.record.Update(ctx, func(r *Record) error {
			if text := " " + strconv.FormatInt(round, 10); !strings.HasSuffix(r.Rounds, text) {
				r.Rounds += text
			}
			return nil
		})
	})
}

func (m *member) Rounds(ctx context.Context) (rounds []int64, _ error) {
	r, err := txn.AtomicValue(ctx, m, m.record.Read)
	for text := range strings.FieldsSeq(r.Rounds) {
		n, _ := strconv.ParseInt(text, 10, 64) // anything else shows as 0
		rounds = append(rounds, n)
	}

	return rounds, err
}

//grain:subscribe Visits
func (m *member) OnVisit(ctx context.Context, v Visit, _ stream.Position) error {
	m.visits.Value = probe.With(m.visits.Value, v.Round)
	m.limit.Value = v.Round
	return errors.Join(m.visits.Save(ctx), m.limit.Save(ctx))
}

func (m *member) Visited(context.Context) ([]int64, error) { return m.visits.Value, nil }
func (m *member) Renew(context.Context, grains.Tick) error { return nil }

// Application is the data of a run.
type Application struct {
	Key   string
	Round int64
}

// Admitted lets a run go on.
var Admitted = txn.Signal[bool]("admitted")

// Join gains a step in the next build.
var Join = txn.Saga("join", txn.Await(Admitted, admit, nil))

func admit(ctx context.Context, c grains.Caller, a *Application, _ bool) error {
	return GetMember(c, a.Key).Enter(ctx, a.Round)
}
