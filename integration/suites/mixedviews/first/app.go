// Package app is the first build of a task board. Package second is the next one, with other views.
package app

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// Card is a piece of work.
type Card struct {
	Assignee string
	Due      int64
}

// Variables and views.
var (
	Cards  = variable.Set[Card]("cards")
	Notes  = variable.By[string](variable.Set[string]("notes", variable.Split(2)))
	Pinned = variable.Set[flow.Entry[string, string]]("pinned")

	open  = flow.Filter("open", flow.From(Cards), func(c Card) bool { return c.Due > 0 })
	ByDue = flow.OrderBy("by-due", open, func(c Card) string { return c.Assignee }, func(a, b Card) int { return cmp.Compare(a.Due, b.Due) })
	Long  = flow.Filter("long", flow.Each(Notes), func(e flow.Entry[string, string]) bool { return len(e.Value) > 3 })
	Texts = flow.Map("texts", flow.Each(Notes), func(e flow.Entry[string, string]) string { return e.Value })
	Late  = flow.Map("late", open, func(c Card) int64 { return c.Due })
	Rows  = flow.OrderBy("rows", TaskDetailsIndex, func(r TaskDetailsRow) string { return r.Board }, func(a, b TaskDetailsRow) int {
		return cmp.Compare(a.Key, b.Key)
	})
	Kept = flow.StoreBy("kept", TaskDetailsIndex, func(r TaskDetailsRow) string { return r.Board }, func(r TaskDetailsRow) string { return r.Key })

	pin = dataflow.Bind("pin", Long, Pinned)
)

// Task is on a board.
type Task interface {
	grains.Keyed[string]
	Put(ctx context.Context, board string, size int64) error
}

// Details are the state of a task.
type Details struct {
	Board string //grain:indexed
	Size  int64
}

type task struct {
	grains.Implements[Task]
	details grains.State[Details]
}

func (t *task) Put(ctx context.Context, board string, size int64) error {
	t.details.Value = Details{board, size}
	return t.details.Save(ctx)
}
