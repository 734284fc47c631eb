// Package merging tests maps with variable.MergeFields from outside. Package later is a later build of this application, and
// package whole declares the same map without the option.
package merging

import (
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc . ./later ./whole

// Task has a field of each sort.
type Task struct {
	grains.Unknown
	Owner, Title string
	Done         bool
	Due          time.Time
	Points       *int64
	Tags         []string
	Place        Place
	Hours        float64
	Labels       map[string]string
}

// Place is a nested struct.
type Place struct{ City, Street string }

// Slot is a key to which the later build adds a field.
type Slot struct{ Day string }

// The variables. Tasks has a map for each board, and Moved gets the tasks of Old.
var (
	Tasks  = variable.By[string](variable.Map[string, Task]("tasks", variable.MergeFields))
	Global = variable.Map[string, Task]("global", variable.MergeFields, variable.Global)
	Slots  = variable.Map[Slot, Task]("slots", variable.MergeFields)
	Old    = variable.Map[string, Task]("old")
	Moved  = variable.Map[string, Task]("moved", variable.MergeFields)
)

type entry = flow.Entry[string, Task]

// Title is the field for queries.
var Title = query.FieldOf(func(e *entry) *string { return &e.Value.Title })

// Move fills Moved.
var Move = dataflow.Move("move", Old, Moved, func(e entry) entry { return e })

// Lines has the owner and the title of each task on all boards.
var Lines = flow.Map("lines", flow.Each(Tasks), func(e flow.Entry[string, entry]) string {
	return e.Value.Value.Owner + ": " + e.Value.Value.Title
})
