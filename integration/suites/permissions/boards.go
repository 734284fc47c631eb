// Package permissions tests rules and hooks from outside, with devices, sessions and clients of several silos.
package permissions

import (
	"cmp"
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// This file is the application that the tests guard: variables of many types, a view, a stream, a saga, and the grain Desk.
// A desk passes the origin of its calls to the test's Witness, so the test sees in whose name the work runs.

//go:generate go tool grainc .

// Comment is on a board.
type Comment struct{ Author, Text string }

// Card is a task of its owner.
type Card struct {
	Owner, Title string
	Open         bool
}

// The variables. The key of a family is a board.
var (
	Members  = variable.By[string](variable.Set[string]("members"))
	Comments = variable.By[string](variable.Set[Comment]("comments"))
	Pins     = variable.By[string](variable.RWSet[Comment]("pins"))
	Tags     = variable.GSet[string]("tags")
	Likes    = variable.Counter("likes")
	Visits   = variable.GCounter("visits")
	Seats    = variable.BoundedCounter("seats")
	Title    = variable.Register[string]("title")
	Motto    = variable.MVRegister[string]("motto")
	Moods    = variable.Map[string, int64]("moods")
	Cards    = variable.Set[Card]("cards")
)

var open = flow.Filter("open", flow.From(Cards), func(c Card) bool { return c.Open })

// OpenCards has a group for each owner.
var OpenCards = flow.OrderBy("open-cards", open, func(c Card) string { return c.Owner }, func(a, b Card) int { return cmp.Compare(a.Title, b.Title) })

// News is a stream of each desk.
var News = stream.By[string](stream.Of[string]("news"))

// Done is the signal that an Errand awaits, and Stop one that it awaits next.
var (
	Done = txn.Signal[string]("done")
	Stop = txn.Signal[string]("stop")
)

// Errand is a saga whose data is the key of a desk.
var Errand = txn.Saga("errand", txn.Step(fetch, nil), txn.Await(Done, ignore, nil), txn.Await(Stop, ignore, nil))

func fetch(ctx context.Context, c grains.Caller, desk *string) error {
	return GetDesk(c, *desk).Note(ctx, "step of "+grains.OriginOf(ctx).Principal)
}

func ignore(context.Context, grains.Caller, *string, string) error { return nil }

// Desk tells who has called it.
type Desk interface {
	grains.Keyed[string]
	// Note tells the Witness.
	Note(ctx context.Context, what string) error
	// Pass has another desk told in every way.
	Pass(ctx context.Context, to string) error
	//grain:oneway
	Poke(ctx context.Context, what string) error
	//grain:durable
	Work(ctx context.Context, what string) error
	// Found makes the caller a member of a board.
	Found(ctx context.Context, board string, inBlock bool) error
	// Pay changes the desk's state.
	Pay(ctx context.Context, to string, cents int64) error
	// Count yields the numbers below n.
	Count(ctx context.Context, n int) iter.Seq2[int, error]
}

// Witness is told of calls, and of their origins.
type Witness func(what string, o grains.Origin)

type desk struct {
	grains.Implements[Desk]
	witness Witness
	paid    txn.State[int64]
}

func newDesk(witness Witness) *desk { return &desk{witness: witness} }

func (d *desk) OnActivate(ctx context.Context) error { return d.Note(ctx, "activation") }

func (d *desk) Note(ctx context.Context, what string) error {
	d.witness(what, grains.OriginOf(ctx))
	return nil
}

func (d *desk) Poke(ctx context.Context, what string) error { return d.Note(ctx, what) }
func (d *desk) Work(ctx context.Context, what string) error { return d.Note(ctx, what) }

//grain:subscribe News
func (d *desk) OnNews(ctx context.Context, what string, _ stream.Position) error {
	if err := d.Note(ctx, what); err != nil {
		return err
	}
	return GetDesk(d, "archive").Note(ctx, "after "+what)
}

func (d *desk) Pass(ctx context.Context, to string) error {
	other := GetDesk(d, to)
	return cmp.Or(other.Note(ctx, "passed call"), other.Poke(ctx, "passed poke"), other.Work(ctx, "passed work"), News.At(d, to).Publish(ctx, "passed event"))
}

func (d *desk) Found(ctx context.Context, board string, inBlock bool) error {
	join := func(ctx context.Context) error { return Members.At(d, board).Add(ctx, grains.OriginOf(ctx).Principal) }
	if inBlock {
		return txn.Atomic(ctx, d, join)
	}
	return join(ctx)
}

func (d *desk) Pay(ctx context.Context, _ string, cents int64) error {
	return txn.Atomic(ctx, d, func(ctx context.Context) error {
		return d.paid.Update(ctx, func(paid *int64) error {
			*paid += cents
			return nil
		})
	})
}

func (d *desk) Count(_ context.Context, n int) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		for i := 0; i < n && yield(i, nil); i++ {
		}
	}
}
