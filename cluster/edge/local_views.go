package edge

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Local returns the node as a place that computes every view itself, over the variables that the node holds, with their pending
// changes. Such a view is live, works offline, and shows a write as soon as the write has returned.
//
//	balances, err := dataflow.In(n.Local(), Balances, trip).All(ctx)
//
// A variable that the node does not hold counts as empty, and is not fetched. So hold all variables that the rows are computed
// from. Once nothing is pending, these rows equal those of the silos. The variables that were only read count too, while the node
// keeps them. A variable that is released, denied by the silos or older than Config.Keep leaves the view.
//
// No rule is checked for the view, because the node may read all of its inputs. A view over an index of grains fails with
// txn.ErrUnsupported. Variables are read and written at this place as at the node.
//
// Page of dataflow.In works only on sorted views. To read one key's sum or count from a SumBy or CountBy view, call Page of
// query.In(n.Local(), view, key), and take its only item.
//
// If you read a view at the node itself instead of at this place, a silo computes the view, so it omits pending changes. There
// is one exception. The node computes the view itself if it holds every source of the view, and no source belongs to a family.
//
// The first read of a view computes it, and the node keeps its operators in memory until Close. From then on the cost of a change
// is only the work of the operators, no matter how many variables are held.
func (n *Node) Local() variable.Place { return wire.NewPlace((*engine)(n).LocalEngine()) }

// LocalEngine returns the engine of Node.Local, for package front.
func (e *engine) LocalEngine() wire.Engine { return localEngine{e} }

// localEngine is the engine of Node.Local.
type localEngine struct{ *engine }

// ComputesLocally is a marker method that package dataflow checks for.
func (localEngine) ComputesLocally() {}

// Follow implements wire.Engine.
func (e localEngine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if err := e.prepareViewRead(node); err != nil {
		return nil, err
	}
	return e.derived.Load().FollowLocal(ctx, node)
}

// Partial implements embedded.Node. A view is partial while the node has requested one of its inputs, but has no copy of that
// input.
func (e *engine) Partial(view string) bool {
	kinds := e.derived.Load().LocalInputs(view)
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.machine.Missing(kinds)
}

// AwaitPartial implements embedded.Node.
func (e *engine) AwaitPartial(ctx context.Context, view string, want bool) error {
	kinds := e.derived.Load().LocalInputs(view)
	return (*Node)(e).await(ctx, func(m *device.Machine) bool { return m.Missing(kinds) == want })
}

// isLocal reports whether a handle is a view of Node.Local.
func isLocal(h Holdable) bool {
	view, ok := h.(interface{ Local() bool })
	return ok && view.Local()
}

func errHoldsLocal(h Holdable) error {
	view, _ := wire.SplitGroup(h.ID().Kind())
	return fmt.Errorf("view %s is computed from what the node holds. Hold its variables instead: %w", view, wire.ErrUnsupported)
}
