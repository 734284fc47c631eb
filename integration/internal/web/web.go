// Package web is the application against which the HTTP front, its generators and its clients are tested.
package web

import (
	"cmp"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc -ts grain_gen.ts -proto web.proto .

// Card is a task.
type Card struct {
	Owner, Title string
	Open         bool
}

// Task is a record that merges by field.
type Task struct {
	Owner, Title string
	Done         bool
	Points       int32
	Due          *time.Time
	Labels       []string
	Venue        Venue
}

// Venue is a struct inside a record.
type Venue struct{ City, Street string }

// Sale is an event.
type Sale struct {
	Item  string
	Count int64
}

// There is a variable of each type. See Rules for those that are guarded.
var (
	Items   = variable.By[string](variable.Set[string]("items"))
	Notes   = variable.By[string](variable.Set[string]("notes"))
	Cards   = variable.Set[Card]("cards")
	Pins    = variable.By[string](variable.RWSet[Card]("pins"))
	Tags    = variable.GSet[string]("tags")
	Likes   = variable.By[string](variable.Counter("likes"))
	Visits  = variable.By[int64](variable.GCounter("visits"))
	Seats   = variable.By[string](variable.BoundedCounter("seats"))
	Title   = variable.By[string](variable.Register[string]("title"))
	Motto   = variable.By[string](variable.MVRegister[string]("motto"))
	Prices  = variable.By[string](variable.Map[string, int64]("prices"))
	Tasks   = variable.By[string](variable.Map[string, Task]("tasks", variable.MergeFields))
	Lit     = variable.By[string](variable.EWFlag("lit"))
	Armed   = variable.By[string](variable.DWFlag("armed"))
	Baskets = variable.ORMap[string, *crdt.CounterStore]("baskets")
	Banned  = variable.Set[string]("banned")
)

// Open has the open cards, and ByOwner those of each owner in the order of their titles.
var (
	Open    = flow.Filter("open", flow.From(Cards), func(c Card) bool { return c.Open })
	ByOwner = flow.OrderBy("by-owner", Open,
		func(c Card) string { return c.Owner },
		func(a, b Card) int { return cmp.Compare(a.Title, b.Title) })
)

// Sales has the events of each shop.
var Sales = stream.By[string](stream.Of[Sale]("sales"))
