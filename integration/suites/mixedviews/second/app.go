// Package app is the second build of the task board in package first. It changes a view in each way that there is.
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
	Urgent   bool
}

// Variables and views.
var (
	Cards  = variable.Set[Card]("cards")
	Notes  = variable.By[string](variable.Set[string]("notes", variable.Split(3)))
	Pinned = variable.Set[flow.Entry[string, string]]("pinned")

	open   = flow.Filter("open", flow.From(Cards), func(c Card) bool { return c.Due > 0 })
	ByDue  = flow.OrderBy("by-due", open, func(c Card) string { return c.Assignee }, func(a, b Card) int { return cmp.Compare(b.Due, a.Due) })
	Long   = flow.Filter("long", flow.Each(Notes), func(e flow.Entry[string, string]) bool { return len(e.Value) > 4 })
	Texts  = flow.Map("texts", flow.Each(Notes), func(note flow.Entry[string, string]) string { return note.Value })
	Urgent = flow.Filter("urgent", flow.From(Cards), func(c Card) bool { return c.Urgent })
	Rows   = flow.OrderBy("rows", TaskDetailsIndex, func(r TaskDetailsRow) string { return r.Board }, func(a, b TaskDetailsRow) int {
		return cmp.Compare(a.Key, b.Key)
	})
	Kept = flow.StoreBy("kept", TaskDetailsIndex, func(r TaskDetailsRow) string { return r.Board }, func(r TaskDetailsRow) int64 { return -r.Size })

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
	Size  int64  //grain:indexed
}

type task struct {
	grains.Implements[Task]
	details grains.State[Details]
}

func (t *task) Put(ctx context.Context, board string, size int64) error {
	t.details.Value = Details{board, size}
	return t.details.Save(ctx)
}
