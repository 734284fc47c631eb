package operators

import (
	"cmp"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// operators_test.go changes the sets left and right, and checks the view of each operator here.

// Every operator, over two sets of numbers.
var (
	left  = variable.Set[int64]("left")
	right = variable.Set[int64]("right")

	halves     = flow.Map("halves", flow.From(left), func(n int64) int64 { return n / 2 })
	neighbours = flow.FlatMap("neighbours", flow.From(left), func(n int64) iter.Seq[int64] { return slices.Values([]int64{n, n + 1}) })
	odd        = flow.Filter("odd", flow.From(left), func(n int64) bool { return parity(n) == 1 })
	distinct   = flow.Distinct("distinct", halves)
	either     = flow.Union("either", flow.From(left), flow.From(right))
	both       = flow.Intersection("both", flow.From(left), flow.From(right))
	only       = flow.DifferenceNonMonotone("only", flow.From(left), flow.From(right))
	product    = flow.Product("product", flow.From(left), flow.From(right))
	joined     = flow.Join("joined", flow.From(left), parity, flow.From(right), parity)
	counts     = flow.CountBy("counts", flow.From(left), parity)
	together   = flow.CountTogether("together", flow.From(left), parity, same, ascending)
	sums       = flow.SumBy("sums", flow.From(left), parity, same)
	means      = flow.AverageBy("means", flow.From(left), parity, same)
	least      = flow.MinBy("least", flow.From(left), parity, ascending)
	greatest   = flow.MaxBy("greatest", flow.From(left), parity, ascending)
	top        = flow.TopBy("top", flow.From(left), func(int64) int64 { return 0 }, 2, ascending)
	bits       = flow.FoldBy("bits", flow.From(left), parity, same, func(a, b int64) int64 { return a | b })
	sorted     = flow.OrderBy("sorted", flow.From(left), parity, ascending)

	bound   = variable.Set[int64]("bound")
	binding = dataflow.Bind("binding", either, bound)
)

func parity(n int64) int64 { return n % 2 }

func same(n int64) int64 { return n }

func ascending(a, b int64) int { return cmp.Compare(a, b) }
