package derive

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements local views, which a device computes from whatever it holds. The node reports each changed variable under
// its own lock, and the view only records the variable's id. The next reader, or a timer, pulls those variables and runs the view's
// dataflow operators (the type network, in network.go). They take and return batches: encoded lists of elements, with a positive
// weight for an added element and a negative weight for a removed one.

// FollowLocal is like wire.Engine.Follow, but computes the view from the variables that the device currently holds. All other
// variables count as empty. It never waits, and does not contact a silo.
func (h *Host) FollowLocal(ctx context.Context, viewName string) (wire.Followed, error) {
	// key is nil unless ctx asks for only the rows of one key.
	name, key := wire.SplitGroup(wire.Following(ctx, viewName))
	v, err := h.localViewOf(name)
	if err != nil {
		return nil, err
	}

	v.mu.Lock()
	defer v.mu.Unlock()

	if err := v.compute(); err != nil {
		return nil, err
	}
	if q := wire.QueryOf(ctx); q != nil {
		return nil, v.plan.wrapError(v.network.page(q))
	}

	if key != nil && v.byKey == nil {
		v.byKey = map[string]wire.Materialized{}
		if err := v.index(v.all.All(), nil); err != nil {
			return nil, err
		}
	}

	return localRows{v, key}, nil
}

// LocalInputs returns the kinds of variables that a local view is computed from, and none if the device cannot compute it.
func (h *Host) LocalInputs(viewName string) (kinds []string) {
	if v, err := h.localViewOf(viewName); err == nil {
		for _, source := range v.plan.sources {
			kinds = append(kinds, source.Kind())
		}
	}

	return kinds
}

func (h *Host) localViewOf(viewName string) (*localView, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if v := h.locals[viewName]; v != nil {
		return v, nil
	}

	kind, err := follow.KindOf(h.config.Kinds, viewName)
	if err != nil {
		return nil, err
	}

	p := planOf(h.config.Kinds, viewName, true)
	if p == nil {
		return nil, notLocalError(h.config.Kinds, viewName)
	}

	v := &localView{host: h, kind: kind, plan: p, all: kind.Materialize(), changed: map[wire.ID]struct{}{}, watchers: follow.Watchers{Of: kind}}
	h.locals[viewName] = v

	for _, source := range p.sources {
		h.listeners[source.Kind()] = append(h.listeners[source.Kind()], v.variableChanged)
	}

	return v, nil
}

// notLocalError returns an error that explains why a view has no plan.
func notLocalError(kinds map[string]wire.Kind, viewName string) error {
	graph := follow.GraphOf(kinds, viewName)
	if graph == nil {
		return fmt.Errorf("view %s: %w: add the Shared() of all packages that it is computed from to Config.Grains", viewName, wire.ErrNoSuchKind)
	}

	unsupportedSource := "a source that is not a variable"
	for _, n := range graph.Nodes() {
		if k := kinds[n.Name].Node(); k != nil && k.Index != nil {
			unsupportedSource = n.Name + ", an index of grains"
		}
	}

	return fmt.Errorf("view %s reads %s, so a device cannot compute it. Read it from the silos: %w", viewName, unsupportedSource, wire.ErrUnsupported)
}

// catchUpTime is how long a local view without readers may lag. Catching up also frees the view's memory for the variables that
// the device has released.
const catchUpTime = time.Minute

// localView is a view over what the device holds. It pulls only the variables that have changed.
type localView struct {
	host     *Host
	kind     *wire.NodeKind
	plan     *plan
	watchers follow.Watchers

	// Host.mu guards these fields.
	changed  map[wire.ID]struct{} // the variables that the network has not pulled yet
	timerSet bool                 // catchUp is scheduled

	mu         sync.Mutex
	network    *network // nil initially, and after a source has failed
	ageVersion uint64   // Node.Ages at the last pull; it changes when values may have expired
	all        wire.Materialized
	byKey      map[string]wire.Materialized // the same entries, by their encoded key; nil until a single key is first read
	frontier   wire.Frontier
}

// variableChanged is called under Host.mu.
func (v *localView) variableChanged(id wire.ID) {
	v.changed[id] = struct{}{}
	v.watchers.Wake()
	if !v.timerSet {
		v.timerSet = true
		time.AfterFunc(catchUpTime, v.catchUp)
	}
}

func (v *localView) catchUp() {
	v.host.mu.Lock()
	v.timerSet = false
	v.host.mu.Unlock()
	_ = v.refresh() // the next reader gets the error
}

func (v *localView) refresh() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.compute()
}

// compute brings the copies up to date. The caller holds mu.
func (v *localView) compute() error {
	if v.host.lifetime.Err() != nil {
		return ErrClosed
	}

	batches, err := v.pull()
	if err != nil {
		v.network = nil
		return v.plan.wrapError(err)
	}

	change, whole, err := v.network.run(batches)
	if err != nil || len(change) == 0 && !whole {
		return v.plan.wrapError(err)
	}

	var added, removed any
	if whole {
		added, removed, err = v.all.Replace([][]byte{change})
		// A frontier is the version of the copy. A new random Ingress makes it incomparable with earlier frontiers.
		v.frontier = wire.Frontier{Ingress: rand.Uint64() | 1}
	} else {
		added, removed, err = v.all.Apply(change)
	}

	if err != nil {
		v.network = nil
		return v.plan.wrapError(err)
	}

	v.frontier.Number++
	v.watchers.Tell(added, removed, false) // queues the change for all watchers
	return v.index(added, removed)
}

// pull returns a batch for each source. All batches reflect the same moment, so they contain either all changes of a group or
// none.
func (v *localView) pull() (batches [][]byte, err error) {
	node := v.host.config.Node
	var ids []wire.ID

	// A new network pulls all held variables. So does a network whose variables may have expired, because the node does not
	// report expiry. It also pulls the variables that it had before (s.tails), to find out which are no longer held.
	if ageVersion := node.Ages(); v.network == nil || ageVersion != v.ageVersion {
		v.ageVersion = ageVersion
		if v.network == nil {
			v.network = newNetwork(v.plan, v.host.config.Kinds)
		}

		for _, s := range v.network.sources {
			for _, key := range slices.AppendSeq(node.Held(s.id.Kind()), maps.Keys(s.tails)) {
				ids = append(ids, wire.NewID(s.id.Kind(), key))
			}
		}
	}

	// The method Still holds the node's lock during the call, so no variable changes.
	node.Still(func(puller Puller) {
		// The node reports changes under its lock, so none is missing here.
		v.host.mu.Lock()
		if len(v.changed) > 0 {
			ids = slices.AppendSeq(ids, maps.Keys(v.changed))
			v.changed = map[wire.ID]struct{}{}
		}
		v.host.mu.Unlock()

		batches = make([][]byte, len(v.network.sources))
		for i, s := range v.network.sources {
			batches[i], err = s.pullHeld(puller, ids)
			if err != nil {
				return
			}
		}
	})

	return batches, err
}

// pullHeld returns the combined change of those variables in ids that belong to the source. A variable that is no longer held
// becomes empty.
func (s *source) pullHeld(puller Puller, ids []wire.ID) ([]byte, error) {
	var all [][]byte
	for _, id := range ids {
		if id.Kind() != s.id.Kind() {
			continue
		}

		batches, held, err := s.pull(puller, id, nil)
		if held && err == nil {
			all = append(all, batches...)
			continue
		}

		delete(s.tails, id.Key())

		// The feed converts a variable's states into batches. If it refuses even an empty state, the key is not valid for the
		// family's key type. Silos omit such a variable too.
		removal, replaceErr := s.feed.Replace(id.Key(), s.lattice.New().State())
		if err != nil && replaceErr == nil {
			return nil, fmt.Errorf("source %s: %w", id, err)
		}

		all = append(all, removal)
	}

	return follow.Sum(all)
}

// index applies a change of the view to byKey, if byKey is in use.
func (v *localView) index(added, removed any) error {
	if v.byKey == nil {
		return nil
	}

	// follow.Weigh appends the encoded elements with the given weight.
	changes := map[string][]flow.Weighted[string]{}
	for _, item := range follow.Weigh(follow.Weigh(nil, v.kind, removed, -1), v.kind, added, +1) {
		key := string(wire.KeyOfEntry([]byte(item.Elem)))
		changes[key] = append(changes[key], item)
	}

	for key, items := range changes {
		rows := v.byKey[key]
		if rows == nil {
			rows = v.kind.Materialize()
			v.byKey[key] = rows
		}

		if _, _, err := rows.Apply(flow.AppendBatch(nil, items, follow.Opaque)); err != nil {
			v.byKey = nil
			return v.plan.wrapError(err)
		}

		if rows.Typed().(*flow.Materialized[any]).Len() == 0 {
			delete(v.byKey, key)
		}
	}

	return nil
}

// localRows is a local view, or its rows with one key. It is a wire.Followed.
type localRows struct {
	*localView
	key []byte // nil for all rows
}

// copy returns a copy that contains the selected rows, and possibly the rows of other keys. The caller holds mu.
func (r localRows) copy() wire.Materialized {
	if r.key == nil || r.byKey == nil {
		return r.all
	}
	if rows := r.byKey[string(r.key)]; rows != nil {
		return rows
	}

	return r.kind.Materialize()
}

// Use implements wire.Followed. FollowLocal has brought the copy up to date.
func (r localRows) Use(use func(materialized any)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	use(r.copy().Typed())
}

// Frontier implements wire.Followed. The result cannot be compared with the frontiers of other nodes.
func (r localRows) Frontier() wire.Frontier {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.frontier
}

// Watch implements wire.Followed. After the initial rows, it reports the changes of all keys.
func (r localRows) Watch(ctx context.Context, changed func(added, removed any, reset bool) bool) error {
	r.mu.Lock()
	initial := r.copy().All()
	w := r.watchers.Add()
	r.mu.Unlock()
	return w.Run(ctx, initial, r.host.lifetime.Done(), r.refresh, changed)
}
