package trial

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has three of the four scenarios; wine.go has the fourth. A scenario tells node.go how to make the next update,
// and how to count the changes that have reached a node.

//go:generate go tool grainc .

// scenario is some variables and what nodes do to them.
type scenario struct {
	kinds []grains.Kind
	// count adds the changes and the hash of each of the variables to its second argument.
	count   func(context.Context, *census)
	updates func(*writer) update
}

// update makes a node's next update, and returns how many increments, additions and removals that has. No two nodes make the
// same one.
type update func(context.Context) (changes int, err error)

var scenarios = map[string]scenario{"counter": counter, "set": set, "ads": ads, "wine": wine}

// writer is what a scenario knows of the node that it runs on.
type writer struct {
	Setting
	index int // from 0
	at    *mesh.Node
	rand  *rand.Rand
	wines *Wines
	// The node's share of the outcome, which is Σ above ÷ Σ below in per cent.
	above, below int
}

// outcomes says what the outcome of a scenario means.
var outcomes = map[string]string{
	"ads":  "impressions beyond the orders",
	"wine": "favourites that had been recommended",
}

// Outcome says what Result.Outcome is a percentage of, or returns "" if the scenario has no outcome.
func Outcome(scenario string) string { return outcomes[scenario] }

// census counts the changes that a node has. It looks into the states, because a handle does not show what was removed.
type census struct {
	at      *mesh.Node
	changes int
	hash    uint64
	err     error
}

func (c *census) counter(ctx context.Context, h *variable.GCounterHandle) {
	n, err := h.Value(ctx)
	c.changes += int(n)
	c.err = errors.Join(c.err, err, wire.Of(c.at).Read(ctx, h.ID(), func(o wire.Object) { c.hash += o.Hash() }))
}

func (c *census) set(ctx context.Context, v numbers) {
	var state []byte
	unread := wire.Of(c.at).Read(ctx, v.On(c.at).ID(), func(o wire.Object) { state = o.State() })
	s, err := crdt.SetCodec(number).Decode(state)
	c.err = errors.Join(c.err, unread, err)

	if err != nil {
		return
	}

	c.changes, c.hash = c.changes+2*dots(s)-s.Size(), c.hash+s.Hash()
}

// dots counts the additions that a set or a delta names, whether they live or were removed.
func dots(s *crdt.Set[uint64]) (n int) {
	for r := range s.Context().Runs() {
		n += int(r.To - r.From + 1)
	}
	return n
}

// entriesOf is the mesh.Config.Entries of all scenarios. Marks are no entries.
func entriesOf(name string, delta []byte) int {
	if name == marks.Name {
		return 0
	}

	s, err := crdt.SetCodec(number).Decode(delta)
	if err != nil {
		panic(err) // this process has encoded it
	}

	return dots(s)
}

type numbers = variable.Var[*variable.SetHandle[uint64]]

var (
	number = wire.UintCodec[uint64]()

	total       = variable.GCounter("total")
	elements    = variable.Set[uint64]("elements")
	offered     = variable.Set[uint64]("offered")
	impressions = variable.By[int64](variable.GCounter("impressions"))
)

// counter: each update adds 1.
var counter = scenario{
	kinds: []grains.Kind{variable.GCounterKind(total)},
	count: func(ctx context.Context, c *census) { c.counter(ctx, total.On(c.at)) },
	updates: func(w *writer) update {
		return func(ctx context.Context) (int, error) { return 1, total.On(w.at).Add(ctx, 1) }
	},
}

// set: three updates add a new element each, and the fourth removes the node's oldest.
var set = scenario{
	kinds: []grains.Kind{variable.SetKind(elements, number)},
	count: func(ctx context.Context, c *census) { c.set(ctx, elements) },
	updates: func(w *writer) update {
		added, removed := 0, 0
		element := func(i int) uint64 { return uint64(i*w.Nodes + w.index) }
		return func(ctx context.Context) (int, error) {
			if (added+removed)%4 == 3 {
				removed++
				return 1, elements.On(w.at).Remove(ctx, element(removed))
			}

			added++
			return 1, elements.On(w.at).Add(ctx, element(added))
		}
	},
}

// orders are the impressions that are ordered of each advertisement, in per cent of all updates of a run.
var orders = []int{4, 8, 12, 16}

// ads is Lasp's advertisement counter. The first node publishes the advertisements, and withdraws each one when its
// counter reaches the order. Each update of another node shows one that is still offered, and counts that.
var ads = scenario{
	kinds: []grains.Kind{variable.SetKind(offered, number), variable.GCounterKindBy(impressions)},
	count: func(ctx context.Context, c *census) {
		c.set(ctx, offered)
		for ad := range orders {
			c.counter(ctx, impressions.At(c.at, int64(ad)))
		}
	},
	updates: func(w *writer) update {
		if w.index == 0 {
			return advertiser(w)
		}

		return func(ctx context.Context) (int, error) {
			all, err := offered.On(w.at).All(ctx)
			choice := slices.Collect(all)
			if len(choice) == 0 {
				return 0, err
			}

			w.above++
			return 1, impressions.At(w.at, int64(choice[w.rand.IntN(len(choice))])).Add(ctx, 1)
		}
	},
}

func advertiser(w *writer) update {
	var running, ordered []uint64
	for ad, share := range orders {
		order := max(1, share*(w.Nodes-1)*w.updates()/100)
		running, ordered = append(running, uint64(ad)), append(ordered, uint64(order))
		w.above = w.above - order
		w.below = w.below + order
	}

	published := false
	return func(ctx context.Context) (int, error) {
		if !published {
			published = true
			return len(running), offered.On(w.at).Add(ctx, running...)
		}

		var filled []uint64
		for _, ad := range running {
			if shown, err := impressions.At(w.at, int64(ad)).Value(ctx); err != nil {
				return 0, err
			} else if shown >= ordered[ad] {
				filled = append(filled, ad)
			}
		}

		running = without(running, filled)
		return len(filled), offered.On(w.at).Remove(ctx, filled...)
	}
}

func without(all, some []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(all), func(n uint64) bool { return slices.Contains(some, n) })
}
