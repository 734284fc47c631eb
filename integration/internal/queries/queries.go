// Package queries tests queries that are written at run time: at silos, by HTTP, on devices and on a mesh.
package queries

import (
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// Item is a row.
type Item struct {
	ID     string
	Title  string `json:"name"`
	Cents  int64
	Count  uint64
	Done   bool
	Place  Place
	Secret string `json:"-"`
}

// Place is nested in a row.
type Place struct {
	City  string
	Floor int8
}

// Record has the types of fields that the element of a set cannot have.
type Record struct {
	Item   Item
	At     time.Time
	Rate   float64
	Tags   []string
	Due    *int32
	Home   *Place
	Sizes  []float32
	Stops  []Place
	Scores map[string]int64
	Hash   [2]byte
}

// Records gives Record a codec and a schema.
var Records = stream.Of[Record]("records")

// The same items as each kind of source.
var (
	ByID   = variable.By[string](variable.Map[string, Item]("by-id"))
	Items  = variable.By[string](variable.Set[Item]("items"))
	Listed = flow.Map("listed", flow.Each(Items), func(e flow.Entry[string, Item]) flow.Entry[string, Item] { return e })
)

// Variables without keys.
var (
	Numbers = variable.GSet[int64]("numbers")
	Tags    = variable.RWSet[string]("tags")
	Visits  = variable.Counter("visits")
)
