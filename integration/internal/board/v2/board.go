// Package board is the second version of the task board.
package board

import (
	"cmp"
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Card is something to do.
type Card struct {
	grains.Unknown
	Title string
	//grain:was Owner
	Holder string
	Points int64
}

// Done is a card that is finished. It has no Unknown: no build writes one back.
type Done struct {
	Title  string
	Points int64
}

// Note is a remark on a board.
type Note struct {
	grains.Unknown
	Text  string
	Color string
}

// What each board has.
var (
	Cards   = variable.By[string](variable.Set[Card]("cards"))
	Archive = variable.By[string](variable.Set[Done]("archive"))
	Notes   = variable.By[string](variable.Map[string, Note]("notes"))
	Labels  = variable.By[string](variable.GSet[string]("labels"))
)

// Tag is what a label becomes.
type Tag struct{ Name string }

// Tags take the place of Labels.
var (
	Tags       = variable.By[string](variable.Set[Tag]("tags"))
	moveLabels = dataflow.MoveEach("labels-to-tags", Labels, Tags, func(_, label string) Tag { return Tag{label} })
)

// Seat is somebody at a board.
type Seat struct{ Board, Owner string }

// Load weighs everybody's cards by their points.
var Load = flow.SumBy("load", flow.Each(Cards),
	func(e flow.Entry[string, Card]) Seat { return Seat{e.Key, e.Value.Holder} },
	func(e flow.Entry[string, Card]) int64 { return 1 + e.Value.Points })

// Queue has the tasks of each board with a rank above 2, the highest first.
var (
	open  = flow.Filter("open", TicketDetailsIndex, func(t TicketDetailsRow) bool { return t.Rank > 2 })
	Queue = flow.OrderBy("queue", open,
		func(t TicketDetailsRow) string { return t.Board },
		func(a, b TicketDetailsRow) int { return cmp.Or(cmp.Compare(b.Rank, a.Rank), cmp.Compare(a.Key, b.Key)) })
)

// Ticket is planned, and worked on.
//
//grain:was Task
//grain:kind board.Task
type Ticket interface {
	grains.Keyed[string]
	Plan(ctx context.Context, board string, rank int64, assignee string) error
	Log(ctx context.Context, minutes []int64) error
	Status(ctx context.Context) (Status, error)
}

// Details are the plan of a task.
type Details struct {
	Board       string //grain:indexed
	Rank        int64  //grain:indexed
	First, Last string
}

// DetailsV1 is how the first version has stored Details.
//
//grain:was Details
type DetailsV1 struct {
	Board    string
	Rank     int64
	Assignee string
}

//grain:migrate
func splitName(old DetailsV1) Details {
	first, last, _ := strings.Cut(old.Assignee, " ")
	return Details{Board: old.Board, Rank: old.Rank, First: first, Last: last}
}

//grain:migrate back
func joinName(d Details) DetailsV1 {
	return DetailsV1{Board: d.Board, Rank: d.Rank, Assignee: d.First + " " + d.Last}
}

// Work is an event.
type Work struct{ Minutes int64 }

// Effort is all work on a task.
type Effort struct{ Minutes int64 }

// Fold adds the minutes, rounded up to a quarter of an hour.
func (e Effort) Fold(w Work) Effort { return Effort{e.Minutes + (w.Minutes+14)/15*15} }

// Status is how a task is.
type Status struct {
	Assignee string
	Minutes  int64
	Rounded  bool
}

type task struct {
	grains.Implements[Ticket]
	details txn.State[Details]
	work    grains.Journal[Effort, Work]
}

func (t *task) Plan(ctx context.Context, board string, rank int64, assignee string) error {
	return txn.Atomic(ctx, t, func(ctx context.Context) error {
		return t.details.Update(ctx, func(d *Details) error {
			d.Board = board
			d.Rank = rank
			d.First, d.Last, _ = strings.Cut(assignee, " ")
			return nil
		})
	})
}

func (t *task) Log(ctx context.Context, minutes []int64) error {
	var events []Work
	for _, m := range minutes {
		events = append(events, Work{m})
	}
	return t.work.Append(ctx, events...)
}

func (t *task) Status(ctx context.Context) (Status, error) {
	d, err := txn.AtomicValue(ctx, t, t.details.Read)
	return Status{Assignee: d.First + " " + d.Last, Minutes: t.work.State().Minutes, Rounded: true}, err
}
