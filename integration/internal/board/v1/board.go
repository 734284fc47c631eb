// Package board is the first version of the task board.
package board

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Card is something to do.
type Card struct {
	grains.Unknown
	Title string
	Owner string
}

// Done is a card that is finished. It has no Unknown: no build writes one back.
type Done struct {
	Title string
}

// Note is a remark on a board.
type Note struct {
	grains.Unknown
	Text string
}

// What each board has.
var (
	Cards   = variable.By[string](variable.Set[Card]("cards"))
	Archive = variable.By[string](variable.Set[Done]("archive"))
	Notes   = variable.By[string](variable.Map[string, Note]("notes"))
	Labels  = variable.By[string](variable.GSet[string]("labels"))
)

// Seat is somebody at a board.
type Seat struct{ Board, Owner string }

// Load counts everybody's cards.
var Load = flow.SumBy("load", flow.Each(Cards),
	func(e flow.Entry[string, Card]) Seat { return Seat{e.Key, e.Value.Owner} },
	func(flow.Entry[string, Card]) int64 { return 1 })

// Queue has the tasks of each board that have a rank, the lowest first.
var (
	open  = flow.Filter("open", TaskDetailsIndex, func(t TaskDetailsRow) bool { return t.Rank > 0 })
	Queue = flow.OrderBy("queue", open,
		func(t TaskDetailsRow) string { return t.Board },
		func(a, b TaskDetailsRow) int { return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.Key, b.Key)) })
)

// Task is planned, and worked on.
type Task interface {
	grains.Keyed[string]
	Plan(ctx context.Context, board string, rank int64, assignee string) error
	Log(ctx context.Context, minutes []int64) error
	Status(ctx context.Context) (Status, error)
}

// Details are the plan of a task.
type Details struct {
	Board    string //grain:indexed
	Rank     int64  //grain:indexed
	Assignee string
}

// Work is an event.
type Work struct{ Minutes int64 }

// Effort is all work on a task.
type Effort struct{ Minutes int64 }

// Fold adds the minutes.
func (e Effort) Fold(w Work) Effort { return Effort{e.Minutes + w.Minutes} }

// Status is how a task is.
type Status struct {
	Assignee string
	Minutes  int64
	Rounded  bool
}

type task struct {
	grains.Implements[Task]
	details txn.State[Details]
	work    grains.Journal[Effort, Work]
}

func (t *task) Plan(ctx context.Context, board string, rank int64, assignee string) error {
	return txn.Atomic(ctx, t, func(ctx context.Context) error {
		return t.details.Update(ctx, func(d *Details) error {
			d.Board = board
			d.Rank = rank
			d.Assignee = assignee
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
	return Status{Assignee: d.Assignee, Minutes: t.work.State().Minutes}, err
}
