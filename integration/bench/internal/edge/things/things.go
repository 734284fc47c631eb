// Package things is what bench edge measures: the variables, views and grains of its silos, its devices and its page.
package things

import (
	"context"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// No operator and no process reads these.
var (
	Sets     = variable.By[int64](variable.Set[string]("sets"))
	Maps     = variable.By[int64](variable.Map[string, string]("maps"))
	Counters = variable.By[int64](variable.Counter("counters"))
)

// Passed is a view with all elements of Source.
var (
	Source = variable.Set[string]("source")
	Passed = flow.Filter("passed", flow.From(Source), func(e string) bool { return e != "" })
)

// Likes says of each thing how many like it. The process suggest keeps in Suggested what only others like.
var (
	Liked     = variable.By[string](variable.Set[string]("liked"))
	Suggested = variable.By[string](variable.Set[string]("suggested"))
	Likes     = flow.CountBy("likes", flow.Each(Liked), func(e flow.Entry[string, string]) string { return e.Value })
)

var suggest = dataflow.ForEach("suggest", Liked, func(ctx context.Context, t *dataflow.Turn, user string) error {
	likes, err := dataflow.On(t, Likes).All(ctx)
	if err != nil {
		return err
	}

	liked, err := Liked.At(t, user).All(ctx)
	if err != nil {
		return err
	}

	own := map[string]bool{}
	for thing := range liked {
		own[thing] = true
	}

	return Suggested.At(t, user).Assign(ctx, func(yield func(string) bool) {
		for e := range likes {
			if !own[e.Key] && !yield(e.Key) {
				return
			}
		}
	})
})

// Page returns what the page hosts: [Shared], and the process.
func Page() []grains.Kind { return append(Shared(), suggest.Kind()) }

// Label is the label of the silo that has all tills.
const Label = "tills"

// Till is a grain to call.
type Till interface {
	grains.Keyed[int64]
	// Echo returns n.
	Echo(ctx context.Context, n int64) (int64, error)
	// Pay adds to the takings, in a transaction.
	Pay(ctx context.Context, amount int64) error
}

//grain:place label=tills
type till struct {
	grains.Implements[Till]
	takings txn.State[int64]
}

func (t *till) Echo(_ context.Context, n int64) (int64, error) { return n, nil }

//grain:pipelined
func (t *till) Pay(ctx context.Context, amount int64) error {
	return txn.Atomic(ctx, t, func(ctx context.Context) error {
		return t.takings.Update(ctx, func(sum *int64) error {
			*sum += amount
			return nil
		})
	})
}
