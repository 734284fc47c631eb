package theatre

import (
	"context"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Tag is an element.
type Tag string

// Written by blocks.
var (
	Payments = variable.Counter("payments", variable.Everywhere)
	Receipts = variable.By[Guest](variable.Set[string]("receipts"))
	Spent    = variable.By[Guest](variable.Counter("spent"))
)

// One of each kind.
var (
	Likes    = variable.By[Guest](variable.Set[Tag]("likes"))
	Guests   = variable.Set[Guest]("guests", variable.Everywhere)
	Motto    = variable.Register[string]("motto")
	Prices   = variable.Map[string, int64]("prices")
	Open     = variable.EWFlag("open")
	Closed   = variable.DWFlag("closed")
	Votes    = variable.MVRegister[string]("votes")
	Ever     = variable.GSet[string]("ever")
	Barred   = variable.RWSet[Guest]("barred")
	Programs = variable.BoundedCounter("programs")
	Clicks   = variable.By[Place](variable.Counter("clicks", variable.Replicas(1)))
	Stock    = variable.ORMap[string, *crdt.CounterStore]("stock")
	Cards    = variable.By[Guest](variable.Of[*Card]("cards"))
)

// Card is what is known of a guest.
//
//crdt:lattice
type Card struct {
	Name   *crdt.Register[string]
	Phones *crdt.Set[string]
	Visits *crdt.Counter
}

// Visit notes a visit, and returns the delta.
func (c *Card) Visit(as *crdt.Minter, name, phone string) *Card {
	return &Card{
		Name: c.Name.Set(crdt.DraftTime, as.Actor, name), Phones: c.Phones.Add(as, phone), Visits: c.Visits.Add(as.Actor, 1),
	}
}

// Derived state.
var (
	Liked   = flow.CountBy("liked", flow.Each(Likes), func(e flow.Entry[Guest, Tag]) Tag { return e.Value })
	Notable = variable.By[Guest](variable.Set[Tag]("notable"))
)

var note = dataflow.ForEach("note", Likes, func(ctx context.Context, t *dataflow.Turn, g Guest) error {
	all, err := Likes.At(t, g).All(ctx)
	if err != nil {
		return err
	}
	return Notable.At(t, g).Assign(ctx, func(yield func(Tag) bool) {
		for tag := range all {
			if len(tag) > 3 && !yield(tag) {
				return
			}
		}
	})
})
