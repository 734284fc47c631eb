package derive

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements the views that Host.Follow returns if the node could compute them. Each read tries to compute the view
// from held variables (network.go). If a source is not held, the view takes its changes from the mirror instead, which is the
// copy that the node follows from a silo. There is no background goroutine: the reader does the work, under view.mu.

// view is a view that the node computes while it holds the sources, and follows otherwise. Both modes update the same copy, so
// readers see a switch between them as just another change. It implements wire.Followed.
type view struct {
	host     *Host
	kind     *wire.NodeKind
	plan     *plan
	watchers follow.Watchers
	computed atomic.Bool // network is not nil

	// changed holds the variables that the network has not pulled yet. It is nil on a device. Host.mu guards it.
	changed map[wire.ID]struct{}

	mu       sync.Mutex
	copy     wire.Materialized
	frontier wire.Frontier
	// At most one of network and mirror updates the copy.
	network       *network
	mirror        follow.Tapped
	mirrorWatcher *follow.Watcher // watches mirror
}

func newView(h *Host, kind *wire.NodeKind, p *plan) *view {
	return &view{host: h, kind: kind, plan: p, copy: kind.Materialize(), watchers: follow.Watchers{Of: kind}}
}

// Use implements wire.Followed.
func (v *view) Use(use func(materialized any)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, _ = v.compute() // Follow returns errors; here the copy stays as it was.
	use(v.copy.Typed())
}

// Frontier implements wire.Followed. A frontier identifies the updates that the copy contains. That of a computed view cannot be
// compared with the frontiers of other nodes.
func (v *view) Frontier() wire.Frontier {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.frontier
}

// Watch implements wire.Followed.
func (v *view) Watch(ctx context.Context, changed func(added, removed any, reset bool) bool) error {
	v.mu.Lock()
	all := v.copy.All()
	w := v.watchers.Add()
	v.mu.Unlock()

	return w.Run(ctx, all, v.host.lifetime.Done(), func() error {
		v.mu.Lock()
		mirror := v.mirror
		v.mu.Unlock()

		if mirror == nil || v.host.lifetime.Err() != nil {
			return v.refresh(ctx)
		}

		_, err := v.update(mirror) // refresh would make the node follow the view again after it has been released
		return err
	}, changed)
}

// refresh brings the copy up to date, and returns the error that its readers get.
func (v *view) refresh(ctx context.Context) error {
	if v.host.lifetime.Err() != nil {
		return ErrClosed
	}
	if computed, err := v.update(nil); computed {
		return err
	}

	followed, err := v.host.config.Follow(ctx, v.plan.node.Name) // may wait, so not under the lock
	mirror, ok := followed.(follow.Tapped)
	if err == nil && !ok {
		return fmt.Errorf("view %s: %w: Config.Follow returns a %T, and not a copy of package mirror", v.plan.node.Name, wire.ErrUnsupported, followed)
	}

	// The sources may have arrived while Follow waited. Its error does not matter then.
	if computed, failure := v.update(mirror); computed || err == nil {
		return failure
	}

	return err
}

// update computes the view if it can, and otherwise applies the changes of mirror. mirror may be nil.
func (v *view) update(mirror follow.Tapped) (computed bool, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	computed, err = v.compute()
	if computed || mirror == nil {
		return computed, err
	}

	var items []flow.Weighted[string]

	// A new mirror replaces the whole copy. Tap returns its elements, and a watcher from which Drain takes all later changes. A
	// change has the added (Born) and removed (Died) elements, and follow.Weigh appends their encodings to items, with the weight
	// +1 or -1.
	whole, reset := v.mirror != mirror, false
	if whole {
		v.stopMirrorWatcher()
		var all any
		all, v.mirrorWatcher = mirror.Tap()
		v.mirror, items = mirror, follow.Weigh(nil, v.kind, all, +1)
	}

	changes, frontier, failure := mirror.Drain(v.mirrorWatcher)
	for _, c := range changes {
		items = follow.Weigh(follow.Weigh(items, v.kind, c.Died, -1), v.kind, c.Born, +1)
		reset = reset || c.Reset
	}

	if err := v.apply(flow.AppendBatch(nil, items, follow.Opaque), whole, reset); err != nil {
		v.stopMirrorWatcher()
		return false, err
	}

	v.frontier = frontier
	return false, failure
}

func (v *view) stopMirrorWatcher() {
	if v.mirrorWatcher != nil {
		v.mirrorWatcher.Stop()
	}
	v.mirror = nil
	v.mirrorWatcher = nil
}

// compute brings the copy up to date from the node's variables, if all are held. The caller holds mu.
func (v *view) compute() (computed bool, err error) {
	changed := v.takeChanged()
	if v.network != nil && v.network.interrupted(v.host.families) {
		v.setNetwork(nil)
	}

	if v.network == nil {
		n := newNetwork(v.plan, v.host.config.Kinds)
		changed, computed = n.begin(v.host)
		if !computed {
			return false, nil
		}

		v.stopMirrorWatcher()
		v.setNetwork(n)
	}

	batches, held, err := v.pull(changed)
	if !held || err != nil {
		v.setNetwork(nil)
		return held, v.plan.wrapError(err)
	}

	change, whole, err := v.network.run(batches)
	if err != nil || len(change) == 0 && !whole {
		return true, v.plan.wrapError(err)
	}

	if err := v.apply(change, whole, false); err != nil {
		v.setNetwork(nil)
		return true, err
	}

	if whole {
		// A new random Ingress makes the frontier incomparable with earlier ones.
		v.frontier = wire.Frontier{Ingress: rand.Uint64() | 1}
	}

	v.frontier.Number++
	return true, nil
}

// pull calls network.pull. On a device it does so inside Node.Still, which holds the node's lock, so that all sources reflect the
// same moment.
func (v *view) pull(changed []wire.ID) (batches [][]byte, held bool, err error) {
	if v.host.families != nil || len(v.plan.sources) == 1 {
		return v.network.pull(v.host.sources, changed)
	}
	v.host.config.Node.Still(func(puller Puller) { batches, held, err = v.network.pull(puller, changed) })
	return batches, held, err
}

// takeChanged returns the variables of families that have changed since the last call. A device computes no families here,
// and pulls each of its sources every time.
func (v *view) takeChanged() (ids []wire.ID) {
	if v.host.families == nil {
		return nil
	}

	v.host.mu.Lock()
	defer v.host.mu.Unlock()

	for id := range v.changed {
		ids = append(ids, id)
	}

	v.changed = map[wire.ID]struct{}{}
	return ids
}

func (v *view) setNetwork(n *network) {
	v.network = n
	v.computed.Store(n != nil)
}

// apply applies a change to the copy, or replaces the copy if the batch is the whole view.
func (v *view) apply(batch []byte, whole, reset bool) (err error) {
	var added, removed any
	if whole {
		added, removed, err = v.copy.Replace([][]byte{batch})
	} else {
		added, removed, err = v.copy.Apply(batch)
	}

	v.watchers.Tell(added, removed, whole || reset) // queues the change for all watchers
	return v.plan.wrapError(err)
}

// page answers a query if the view is computed here.
func (v *view) page(q *wire.Query) (answered bool, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if computed, err := v.compute(); !computed || err != nil {
		return computed, err
	}

	return true, v.plan.wrapError(v.network.page(q))
}
