// Package regions has global variables of each type, and tests linked clusters with them from the outside.
package regions

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// These are global. Comments has one replica, so most silos ask another.
var (
	Comments = variable.By[string](variable.Set[string]("comments", variable.Global, variable.Replicas(1)))
	Total    = variable.Counter("total", variable.Global)
	Tags     = variable.Set[string]("tags", variable.Global, variable.Everywhere)
	Views    = variable.GCounter("views", variable.Global)
	Banned   = variable.RWSet[string]("banned", variable.Global)
	Seen     = variable.GSet[string]("seen", variable.Global)
	Motto    = variable.Register[string]("motto", variable.Global)
	Drafts   = variable.MVRegister[string]("drafts", variable.Global)
	Prices   = variable.Map[string, string]("prices", variable.Global)
	Open     = variable.EWFlag("open", variable.Global)
	Safe     = variable.DWFlag("safe", variable.Global)
	Carts    = variable.ORMap[string, *crdt.CounterStore]("carts", variable.Global)
	Notes    = variable.Text("notes", variable.Global)
	Queue    = variable.List[string]("queue", variable.Global)
	Ranking  = variable.MovableList[string]("ranking", variable.Global)
	Cards    = variable.Of[*Card]("cards", variable.Global)
)

// These belong to each region alone.
var (
	Visits = variable.Counter("visits")
	Copies = variable.By[string](variable.Set[string]("copies"))
)

// LongTags is a view of a global variable.
var LongTags = flow.Filter("long-tags", flow.From(Tags), func(tag string) bool { return len(tag) > 2 })

// Card is a struct of lattices.
//
//crdt:lattice
type Card struct {
	Labels *crdt.Set[string]
}

// Author writes comments.
type Author interface {
	grains.Keyed[string]
	// Comment adds a comment on a wine and counts it, in one transaction. It returns how many this author has written in this
	// region.
	Comment(ctx context.Context, wine, text string) (int, error)
	// Tag adds a tag outside of transactions, and reports whether it then reads it.
	Tag(ctx context.Context, tag string) (bool, error)
	// TagAndFail adds a tag, and then returns an error.
	TagAndFail(ctx context.Context, tag string) error
}

type author struct {
	grains.Implements[Author]
	written txn.State[int]
}

func (a *author) Comment(ctx context.Context, wine, text string) (int, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (n int, err error) {
		if err := Comments.At(a, wine).Add(ctx, text); err != nil {
			return 0, err
		}
		if err := Total.On(a).Add(ctx, 1); err != nil {
			return 0, err
		}

		err = a.written.Update(ctx, func(written *int) error {
			*written++
			n = *written
			return nil
		})

		return n, err
	})
}

func (a *author) Tag(ctx context.Context, tag string) (bool, error) {
	if err := Tags.On(a).Add(ctx, tag); err != nil {
		return false, err
	}
	return Tags.On(a).Contains(ctx, tag)
}

func (a *author) TagAndFail(ctx context.Context, tag string) error {
	return errors.Join(Tags.On(a).Add(ctx, tag), errors.New("the method has failed after its write"))
}
