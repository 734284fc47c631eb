package dataflow_test

import (
	"cmp"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The sources of a seeded graph.
var (
	Bags    = variable.By[string](variable.Set[int64]("bags"))
	Tables  = variable.By[string](variable.Map[int64, int64]("tables"))
	Tallies = variable.By[string](variable.Counter("tallies"))
	Basket  = variable.Set[int64]("basket")
)

var intCodec = wire.IntCodec[int64]()

type intEntry = flow.Entry[int64, int64]

// seededGraph has each operator once, in a random order and with random inputs. All its steps yield numbers below 64.
type seededGraph struct {
	kinds []wire.Kind
	steps []graphStep // the first four are the sources
	// ordered has the numbers of the last step, by their remainder of three.
	ordered flow.Node[intEntry]
}

// graphStep is a view, and how to compute it without operators. before has the sorted results of the earlier steps.
type graphStep struct {
	node    flow.Node[int64]
	compute func(before [][]int64) []int64
}

func small(n int64) int64 { return (n%64 + 64) % 64 }

func (g *seededGraph) name() string { return fmt.Sprint("step", len(g.kinds)) }

func declared[E comparable](g *seededGraph, n flow.Node[E], codec wire.Codec[E]) flow.Node[E] {
	g.kinds = append(g.kinds, wire.NewNode(n, codec, 1))
	return n
}

func (g *seededGraph) add(n flow.Node[int64], compute func(before [][]int64) []int64) {
	g.steps = append(g.steps, graphStep{declared(g, n, intCodec), compute})
}

// recompute returns the results of all steps, given those of the sources.
func (g *seededGraph) recompute(sources [4][]int64) (all [][]int64) {
	for i, s := range g.steps {
		var result []int64
		if i < len(sources) {
			result = sources[i]
		} else {
			result = s.compute(all)
		}

		all = append(all, slices.Compact(slices.Sorted(slices.Values(result))))
	}

	return all
}

func newSeededGraph(r *rand.Rand) *seededGraph {
	g := &seededGraph{kinds: []wire.Kind{
		variable.SetKindBy(Bags, intCodec), variable.MapKindBy(Tables, intCodec, intCodec), variable.CounterKindBy(Tallies), variable.SetKind(Basket, intCodec),
	}}
	g.add(flow.Map(g.name(), flow.Each(Bags), func(e flow.Entry[string, int64]) int64 { return e.Value }), nil)
	g.add(flow.Map(g.name(), flow.Each(Tables), func(e flow.Entry[string, intEntry]) int64 { return e.Value.Key + e.Value.Value }), nil)
	tallies := declared(g, flow.Filter(g.name(), flow.Each(Tallies), func(e flow.Entry[string, int64]) bool { return e.Value != 0 }),
		flow.EntryCodec(textCodec, intCodec))
	g.add(flow.Map(g.name(), tallies, func(e flow.Entry[string, int64]) int64 { return small(e.Value) }), nil)
	g.add(flow.Distinct(g.name(), flow.From(Basket)), nil)

	for _, operator := range r.Perm(19) {
		g.extend(operator, r.IntN(len(g.steps)), r.IntN(len(g.steps)), 2+r.Int64N(4))
	}

	g.extend(4, r.IntN(4), r.IntN(len(g.steps)), 0) // a union with a source, so that pages have items
	last := g.steps[len(g.steps)-1].node
	g.ordered = declared(g, flow.OrderBy(g.name(), last, func(x int64) int64 { return x % 3 }, cmp.Compare), flow.EntryCodec(intCodec, intCodec))

	return g
}

// extend adds an operator over the steps i and j.
func (g *seededGraph) extend(operator, i, j int, k int64) {
	a, b := g.steps[i].node, g.steps[j].node
	class := func(x int64) int64 { return x % k }
	self := func(x int64) int64 { return x }

	where := func(keep func(x int64, inB bool) bool) func([][]int64) []int64 {
		return func(before [][]int64) []int64 {
			return slices.DeleteFunc(slices.Clone(before[i]), func(x int64) bool { return !keep(x, slices.Contains(before[j], x)) })
		}
	}

	each := func(f func(x int64, b []int64) []int64) func([][]int64) []int64 {
		return func(before [][]int64) (all []int64) {
			for _, x := range before[i] {
				all = append(all, f(x, before[j])...)
			}
			return all
		}
	}

	pairs := func(n flow.Node[flow.Pair[int64, int64]], k int64) {
		n = declared(g, n, flow.PairCodec(intCodec, intCodec))
		g.add(flow.Map(g.name(), n, func(p flow.Pair[int64, int64]) int64 { return small(p.A + 3*p.B) }), each(func(x int64, b []int64) (all []int64) {
			for _, y := range b {
				if x%k == y%k {
					all = append(all, small(x+3*y))
				}
			}

			return all
		}))
	}

	classes := func(before [][]int64) map[int64][]int64 {
		by := map[int64][]int64{}
		for _, x := range before[i] {
			by[class(x)] = append(by[class(x)], x)
		}
		return by
	}

	folds := func(n flow.Node[intEntry], fold func(sorted []int64) []int64) {
		n = declared(g, n, flow.EntryCodec(intCodec, intCodec))
		g.add(flow.Map(g.name(), n, func(e intEntry) int64 { return small(e.Key + 7*e.Value) }), func(before [][]int64) (all []int64) {
			for key, members := range classes(before) {
				for _, v := range fold(members) {
					all = append(all, small(key+7*v))
				}
			}

			return all
		})
	}

	sum := func(all []int64) (sum int64) {
		for _, x := range all {
			sum += x
		}
		return sum
	}

	greatest := func(all []int64) []int64 { return all[len(all)-1:] }
	count := func(all []int64) []int64 { return []int64{int64(len(all))} }
	switch name := g.name(); operator {
	case 0:
		g.add(flow.Map(name, a, func(x int64) int64 { return x / k }), each(func(x int64, _ []int64) []int64 { return []int64{x / k} }))
	case 1:
		g.add(flow.Filter(name, a, func(x int64) bool { return x%k > 0 }), where(func(x int64, _ bool) bool { return x%k > 0 }))
	case 2:
		two := func(x int64, _ []int64) []int64 { return []int64{x, small(x + k)} }
		g.add(flow.FlatMap(name, a, func(x int64) iter.Seq[int64] { return slices.Values(two(x, nil)) }), each(two))
	case 3:
		g.add(flow.Distinct(name, a), where(func(int64, bool) bool { return true }))
	case 4:
		g.add(flow.Union(name, a, b), func(before [][]int64) []int64 { return slices.Concat(before[i], before[j]) })
	case 5:
		g.add(flow.Intersection(name, a, b), where(func(_ int64, inB bool) bool { return inB }))
	case 6:
		g.add(flow.DifferenceNonMonotone(name, a, b), where(func(_ int64, inB bool) bool { return !inB }))
	case 7:
		pairs(flow.Join(name, a, class, b, class), k)
	case 8:
		pairs(flow.Product(name, a, b), 1)
	case 9:
		folds(flow.CountBy(name, a, class), count)
	case 10:
		folds(flow.SumBy(name, a, class, self), func(all []int64) []int64 { return []int64{sum(all)} })
	case 11:
		distinct := declared(g, flow.Distinct(name, a), intCodec)
		equal := declared(g, flow.Map(g.name(), distinct, class), intCodec)
		folds(flow.CountBy(g.name(), flow.All(equal), self), count)
	case 12:
		means := declared(g, flow.AverageBy(name, a, class, self), flow.EntryCodec(intCodec, averageCodec))
		folds(flow.Map(g.name(), means, func(e flow.Entry[int64, flow.Average]) intEntry {
			return intEntry{Key: e.Key, Value: e.Value.Sum / e.Value.Count}
		}), func(all []int64) []int64 { return []int64{sum(all) / int64(len(all))} })
	case 13:
		folds(flow.MinBy(name, a, class, cmp.Compare), func(all []int64) []int64 { return all[:1] })
	case 14:
		folds(flow.MaxBy(name, a, class, cmp.Compare), greatest)
	case 15:
		folds(flow.TopBy(name, a, class, 2, cmp.Compare), func(all []int64) []int64 { return all[max(0, len(all)-2):] })
	case 16:
		folds(flow.OrderBy(name, a, class, cmp.Compare), func(all []int64) []int64 { return all })
	case 17:
		folds(flow.FoldBy(name, a, class, self, func(x, y int64) int64 { return max(x, y) }), greatest)
	case 18:
		item := func(x int64) int64 { return x / k % 4 }
		both := declared(g, flow.CountTogether(name, a, class, item, cmp.Compare), flow.EntryCodec(flow.PairCodec(intCodec, intCodec), intCodec))
		g.add(flow.Map(g.name(), both, func(e flow.Entry[flow.Pair[int64, int64], int64]) int64 {
			return small(e.Key.A + 4*e.Key.B + 16*e.Value)
		}),
			func(before [][]int64) (all []int64) {
				counts := map[int64]int64{}
				for _, members := range classes(before) {
					has := func(wanted int64) bool {
						return slices.ContainsFunc(members, func(x int64) bool { return item(x) == wanted })
					}
					for pair := range int64(16) {
						if x, y := pair%4, pair/4; x < y && has(x) && has(y) {
							counts[pair]++
						}
					}
				}

				for pair, n := range counts {
					all = append(all, small(pair+16*n))
				}

				return all
			})
	}
}

var averageCodec = wire.Codec[flow.Average]{
	Append: func(b []byte, a flow.Average) []byte { return fmt.Append(b, a.Sum, a.Count) },
	Decode: func(b []byte) (a flow.Average, err error) {
		_, err = fmt.Sscan(string(b), &a.Sum, &a.Count)
		return a, err
	},
}
