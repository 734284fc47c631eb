package host

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// numbers is a collection of a random graph.
type numbers map[int64]bool

// domain bounds the numbers.
const domain = 64

// vertex is a node of a random graph, with its computation from scratch.
type vertex struct {
	flow.Node[int64]
	batch func() numbers
	grows bool // no element ever leaves it
}

// spring is a source of a random graph.
type spring struct {
	family variable.Family[string, *variable.SetHandle[int64]]
	grows  bool
}

type randomGraph struct {
	rng      *rand.Rand
	kinds    []wire.Kind
	springs  []spring
	vertices []vertex
}

// newRandomGraph makes a graph. converged returns the elements of a source when all replicas agree.
func newRandomGraph(rng *rand.Rand, converged func(spring) numbers) *randomGraph {
	g := &randomGraph{rng: rng}
	for range 1 + rng.IntN(3) {
		where := oneOf(rng, variable.Everywhere, variable.Everywhere, variable.Replicas(3))
		s := spring{variable.By[string](variable.Set[int64](g.name(), where, variable.Split(oneOf(rng, 1, 1, 2, 3)))), rng.IntN(2) == 0}
		g.springs, g.kinds = append(g.springs, s), append(g.kinds, variable.SetKindBy(s.family, number))
		g.add(flow.Map(g.name(), flow.Each(s.family), func(e liked) int64 { return e.Value }), s.grows, func() numbers { return converged(s) })
	}

	for range 3 + rng.IntN(4) {
		g.extend(oneOf(rng, g.vertices...), oneOf(rng, g.vertices...), 2+rng.Int64N(4))
	}

	return g
}

func oneOf[T any](rng *rand.Rand, all ...T) T { return all[rng.IntN(len(all))] }

// name returns a new name. It is random, so that the placement is.
func (g *randomGraph) name() string { return fmt.Sprintf("n%d-%d", len(g.kinds), g.rng.IntN(100)) }

func (g *randomGraph) add(n flow.Node[int64], grows bool, batch func() numbers) {
	g.kinds, g.vertices = append(g.kinds, wire.NewNode(n, number, 1)), append(g.vertices, vertex{n, batch, grows})
}

// extend adds a random operator over a, or over a and b.
func (g *randomGraph) extend(a, b vertex, k int64) {
	class := func(n int64) int64 { return n % k }
	self := func(n int64) int64 { return n }

	// over computes from scratch: f puts in what an element of a yields.
	over := func(f func(out numbers, x int64, b numbers)) func() numbers {
		return func() numbers {
			out, other := numbers{}, b.batch()
			for x := range a.batch() {
				f(out, x, other)
			}

			maps.DeleteFunc(out, func(_ int64, in bool) bool { return !in })
			return out
		}
	}

	pairs := func(n flow.Node[flow.Pair[int64, int64]], k int64) {
		g.kinds = append(g.kinds, wire.NewNode(n, flow.PairCodec(number, number), 1))
		sums := flow.Map(g.name(), n, func(p flow.Pair[int64, int64]) int64 { return (p.A + 3*p.B) % domain })
		g.add(sums, a.grows && b.grows, over(func(out numbers, x int64, b numbers) {
			for y := range b {
				if x%k == y%k {
					out[(x+3*y)%domain] = true
				}
			}
		}))
	}

	groups := func(n flow.Node[flow.Entry[int64, int64]], fold func(sorted []int64) []int64) {
		g.kinds = append(g.kinds, wire.NewNode(n, flow.EntryCodec(number, number), 1))
		g.add(flow.Map(g.name(), n, func(e flow.Entry[int64, int64]) int64 { return e.Key + k*e.Value }), false, func() numbers {
			out := numbers{}
			by := map[int64][]int64{}
			for _, x := range slices.Sorted(maps.Keys(a.batch())) {
				by[class(x)] = append(by[class(x)], x)
			}

			for key, group := range by {
				for _, v := range fold(group) {
					out[key+k*v] = true
				}
			}

			return out
		})
	}

	switch name := g.name(); g.rng.IntN(16) {
	case 0:
		g.add(flow.Map(name, a.Node, func(x int64) int64 { return x / k }), a.grows, over(func(out numbers, x int64, _ numbers) { out[x/k] = true }))
	case 1:
		g.add(flow.Filter(name, a.Node, func(x int64) bool { return x%k > 0 }), a.grows, over(func(out numbers, x int64, _ numbers) { out[x] = x%k > 0 }))
	case 2:
		two := func(x int64) iter.Seq[int64] { return slices.Values([]int64{x, x + k}) }
		g.add(flow.FlatMap(name, a.Node, two), a.grows, over(func(out numbers, x int64, _ numbers) { out[x], out[x+k] = true, true }))
	case 3:
		g.add(flow.Distinct(name, a.Node), a.grows, a.batch)
	case 4:
		g.add(flow.Intersection(name, a.Node, b.Node), a.grows && b.grows, over(func(out numbers, x int64, b numbers) { out[x] = b[x] }))
	case 5:
		g.add(flow.DifferenceNonMonotone(name, a.Node, b.Node), false, over(func(out numbers, x int64, b numbers) { out[x] = !b[x] }))
	case 6:
		pairs(flow.Join(name, a.Node, class, b.Node, class), k)
	case 7:
		pairs(flow.Product(name, a.Node, b.Node), 1)
	case 8:
		groups(flow.CountBy(name, a.Node, class), func(all []int64) []int64 { return []int64{int64(len(all))} })
	case 9:
		groups(flow.MinBy(name, a.Node, class, cmp.Compare), func(all []int64) []int64 { return all[:1] })
	case 10:
		groups(flow.TopBy(name, a.Node, class, 2, cmp.Compare), func(all []int64) []int64 { return all[max(0, len(all)-2):] })
	case 11:
		groups(flow.OrderBy(name, a.Node, class, cmp.Compare), func(all []int64) []int64 { return all })
	case 12:
		groups(flow.FoldBy(name, a.Node, class, self, func(x, y int64) int64 { return max(x, y) }), func(all []int64) []int64 { return all[len(all)-1:] })
	default:
		g.add(flow.Union(name, a.Node, b.Node), a.grows && b.grows, func() numbers {
			out := a.batch()
			maps.Copy(out, b.batch())
			return out
		})
	}
}
