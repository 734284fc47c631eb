// Package queries tests queries that are written at run time: at silos, by HTTP, on devices and on a mesh.
package queries

import (
	"cmp"
	"context"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/query"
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
	Users  []User
}

// User is a named string.
type User string

// The same records as a map and as a view.
var (
	Records = variable.By[string](variable.Map[string, Record]("records"))
	Filed   = flow.Map("filed", flow.Each(Records), func(e flow.Entry[string, flow.Entry[string, Record]]) flow.Entry[string, Record] {
		return flow.Entry[string, Record]{Key: e.Key, Value: e.Value.Value}
	})
)

// The same items as each kind of source.
var (
	ByID   = variable.By[string](variable.Map[string, Item]("by-id"))
	Items  = variable.By[string](variable.Set[Item]("items"))
	Listed = flow.Map("listed", flow.Each(Items), func(e flow.Entry[string, Item]) flow.Entry[string, Item] { return e })
)

// Line is an item without its secret.
type Line struct {
	Trip, ID, Title string
	Cents           int64
}

// Dearest has the most expensive items of each key first.
var (
	lines = flow.Map("lines", flow.Each(ByID), func(e flow.Entry[string, flow.Entry[string, Item]]) Line {
		return Line{e.Key, e.Value.Key, e.Value.Value.Title, e.Value.Value.Cents}
	})
	Dearest = flow.OrderBy("dearest", lines, func(l Line) string { return l.Trip }, func(a, b Line) int { return cmp.Compare(b.Cents, a.Cents) })
)

// Variables without keys.
var (
	Numbers = variable.GSet[int64]("numbers")
	Tags    = variable.RWSet[string]("tags")
	Visits  = variable.Counter("visits")
)

// Clerk answers queries of the items that have its key.
type Clerk interface {
	grains.Keyed[string]
	// Find returns the titles on a page.
	Find(ctx context.Context, q query.Query[Item]) ([]string, error)
}

type clerk struct{ grains.Implements[Clerk] }

func (c *clerk) Find(ctx context.Context, q query.Query[Item]) (titles []string, _ error) {
	page, err := query.At(c, Items, c.Key()).Page(ctx, q)
	for _, item := range page.Items {
		titles = append(titles, item.Title)
	}
	return titles, err
}
