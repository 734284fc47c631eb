// Package growth has the variables of the workload inflation. Its inputs only grow, so nothing that follows them may shrink.
package growth

import (
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

var (
	// Inputs are the sets to which the workload adds.
	Inputs = variable.By[int64](variable.Set[int64]("growing"))
	// Union has the elements of all Inputs.
	Union = flow.Map("growing-union", flow.Each(Inputs), func(e flow.Entry[int64, int64]) int64 { return e.Value })

	// LastRuns has, for each job, the tick at which its last run began.
	LastRuns = variable.Map[string, int64]("last-runs")
)

// There are several binds, so that a move concerns some of them.
var (
	bound0 = variable.Set[int64]("bound-0")
	bound1 = variable.Set[int64]("bound-1")
	bound2 = variable.Set[int64]("bound-2")

	bind0 = dataflow.Bind("bind-union-0", Union, bound0)
	bind1 = dataflow.Bind("bind-union-1", Union, bound1)
	bind2 = dataflow.Bind("bind-union-2", Union, bound2)
)

// BoundSets returns the sets that are bound to Union.
func BoundSets() []variable.Var[*variable.SetHandle[int64]] {
	return []variable.Var[*variable.SetHandle[int64]]{bound0, bound1, bound2}
}
