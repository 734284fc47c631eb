// Package devices tests edge nodes against real silos. It is a small application with variables of several types, views, a
// process and a grain.
package devices

import (
	"context"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// One of each for each user.
var (
	Notes  = variable.By[string](variable.Set[string]("notes"))
	Shouts = variable.By[string](variable.Set[string]("shouts"))
	Clicks = variable.By[string](variable.Counter("clicks"))
	Title  = variable.By[string](variable.Register[string]("title"))
	Visits = variable.By[string](variable.Of[*crdt.ResetCounter]("visits"))
	// Lonely has one replica, so a device's silo is seldom that.
	Lonely = variable.By[string](variable.Set[string]("lonely", variable.Replicas(1)))
	Seats  = variable.By[string](variable.BoundedCounter("seats", variable.Replicas(1)))
)

// For all users.
var (
	Stock  = variable.BoundedCounter("stock")
	Prices = variable.Set[int64]("prices")
	// Cheap can be computed on a device, and Popular cannot.
	Cheap   = flow.Filter("cheap", flow.From(Prices), func(p int64) bool { return p < 10 })
	Popular = flow.CountBy("popular", flow.Each(Notes), func(e flow.Entry[string, string]) string { return e.Value })
)

// Shout keeps Shouts equal to Notes in capitals.
var Shout = dataflow.ForEach("shout", Notes, func(ctx context.Context, t *dataflow.Turn, user string) error {
	notes, err := Notes.At(t, user).All(ctx)
	if err != nil {
		return err
	}

	var loud []string
	for n := range notes {
		loud = append(loud, strings.ToUpper(n))
	}

	return Shouts.At(t, user).Assign(ctx, slices.Values(loud))
})

// Clerk works for one user.
//
//grain:kind edges.Clerk
type Clerk interface {
	grains.Keyed[string]
	// Note adds a note.
	Note(ctx context.Context, text string) error
}

type clerk struct{ grains.Implements[Clerk] }

func (c *clerk) Note(ctx context.Context, text string) error {
	return Notes.At(c, c.Key()).Add(ctx, text)
}
