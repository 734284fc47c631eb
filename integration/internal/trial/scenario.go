package trial

import (
	"fmt"
	"math/rand/v2"

	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/crdt"
)

// scenario is a CRDT and what nodes do to it.
type scenario[L crdt.Lattice[L]] struct {
	empty func() L
	coder func() deltasync.Coder[L]
	// changes counts the increments, additions and removals that a state has seen. No two nodes make the same one.
	changes func(L) int
	// updates returns the function that makes a node's next update to its state, and returns the delta.
	updates func(w *writer) func(state L) L
}

// writer is what a scenario knows of the node that it runs on.
type writer struct {
	Setting
	index int // from 0
	actor crdt.Actor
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

// counter: each update adds 1.
var counter = scenario[*crdt.GCounter]{
	empty:   crdt.NewGCounter,
	coder:   deltasync.NewCounterCoder,
	changes: func(c *crdt.GCounter) int { return int(c.Value()) },
	updates: func(w *writer) func(*crdt.GCounter) *crdt.GCounter {
		return func(c *crdt.GCounter) *crdt.GCounter { return c.Add(w.actor, 1) }
	},
}

type numbers = *crdt.Set[uint64]

var numbersCodec = crdt.SetCodec(crdt.UintCodec[uint64]())

// dots counts the additions that a set or a delta names, whether they live or were removed.
func dots[E comparable](s *crdt.Set[E]) (n int) {
	if s == nil {
		return 0
	}
	for r := range s.Context().Runs() {
		n += int(r.To - r.From + 1)
	}
	return n
}

func setChanges[E comparable](s *crdt.Set[E]) int { return 2*dots(s) - s.Size() }

func plain[L crdt.Lattice[L]](codec crdt.Codec[L], entries func(L) int) func() deltasync.Coder[L] {
	return func() deltasync.Coder[L] { return deltasync.Plain[L]{Codec: codec, Entries: entries} }
}

// set: three updates add a new element each, and the fourth removes the node's oldest.
var set = scenario[numbers]{
	empty:   crdt.NewSet[uint64],
	coder:   plain(numbersCodec, dots[uint64]),
	changes: setChanges[uint64],
	updates: func(w *writer) func(numbers) numbers {
		minter, added, removed := &crdt.Minter{Actor: w.actor}, 0, 0
		element := func(i int) uint64 { return uint64(i*w.Nodes + w.index) }
		return func(s numbers) numbers {
			if (added+removed)%4 == 3 {
				removed++
				return s.Remove(element(removed))
			}
			added++
			return s.Add(minter, element(added))
		}
	},
}

type (
	impressions = *crdt.GMap[string, *crdt.GCounter]
	campaign    = *crdt.Pair[*crdt.Set[string], impressions]
)

var names = crdt.StringCodec[string]()

// orders are the impressions that are ordered of each advertisement, in per cent of all updates of a run.
var orders = []int{4, 8, 12, 16}

// ads is Lasp's advertisement counter. The first node publishes the advertisements, and withdraws each one when its
// counter reaches the order. Each update of another node shows one that is still offered, and counts that.
var ads = scenario[campaign]{
	empty: func() campaign { return crdt.NewPair(crdt.NewSet[string](), crdt.NewGMap(names, crdt.NewGCounter)) },
	coder: plain(crdt.PairCodec(crdt.SetCodec(names), crdt.GMapCodec(names, crdt.CodecOf(crdt.DecodeGCounter))),
		func(c campaign) int { return dots(c.First()) + c.Second().Size() }),
	changes: func(c campaign) int {
		n := setChanges(c.First())
		for _, shown := range c.Second().All() {
			n += int(shown.Value())
		}
		return n
	},
	updates: func(w *writer) func(campaign) campaign {
		if w.index == 0 {
			return advertiser(w)
		}
		return func(c campaign) campaign {
			var offered []string
			for ad := range c.First().All() {
				offered = append(offered, ad)
			}
			if len(offered) == 0 {
				return nil
			}
			w.above++
			return c.ChangeSecond(func(m impressions) impressions {
				return m.Update(offered[w.rand.IntN(len(offered))], func(n *crdt.GCounter) *crdt.GCounter { return n.Add(w.actor, 1) })
			})
		}
	},
}

func advertiser(w *writer) func(campaign) campaign {
	var all []string
	var ordered []uint64
	for i, share := range orders {
		order := max(1, share*(w.Nodes-1)*w.updates()/100)
		all, ordered = append(all, fmt.Sprintf("ad-%d", i+1)), append(ordered, uint64(order))
		w.above, w.below = w.above-order, w.below+order
	}
	return func(c campaign) campaign {
		return c.ChangeFirst(func(offered *crdt.Set[string]) *crdt.Set[string] {
			if offered.IsEmpty() {
				return offered.Add(&crdt.Minter{Actor: w.actor}, all...)
			}
			var filled []string
			for i, ad := range all {
				if shown, _ := c.Second().Get(ad); shown.Value() >= ordered[i] {
					filled = append(filled, ad)
				}
			}
			return offered.Remove(filled...)
		})
	}
}
