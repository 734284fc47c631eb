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

// This file has local views, which a device computes from whatever it holds. The node reports each changed variable under
// its own lock, and the view only notes that. The next reader, or a timer, pulls those variables and runs the network
// (network.go).

// FollowLocal is wire.Engine.Follow for a view over the variables that the device holds now. All others count as empty. It never
// waits, and asks no silo.
func (h *Host) FollowLocal(ctx context.Context, node string) (wire.Followed, error) {
	name, key := wire.SplitGroup(wire.Following(ctx, node))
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
		return nil, v.plan.named(v.network.page(q))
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
func (h *Host) LocalInputs(node string) (kinds []string) {
	if v, err := h.localViewOf(node); err == nil {
		for _, source := range v.plan.sources {
			kinds = append(kinds, source.Kind())
		}
	}

	return kinds
}

func (h *Host) localViewOf(node string) (*localView, error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if v := h.locals[node]; v != nil {
		return v, nil
	}

	kind, err := follow.KindOf(h.config.Kinds, node)
	if err != nil {
		return nil, err
	}

	p := planOf(h.config.Kinds, node, true)
	if p == nil {
		return nil, whyNotLocal(h.config.Kinds, node)
	}

	v := &localView{host: h, kind: kind, plan: p, all: kind.Materialize(), changed: map[wire.ID]struct{}{}, watchers: follow.Watchers{Of: kind}}
	h.locals[node] = v

	for _, source := range p.sources {
		h.listeners[source.Kind()] = append(h.listeners[source.Kind()], v.variableChanged)
	}

	return v, nil
}

// whyNotLocal explains a view that has no plan.
func whyNotLocal(kinds map[string]wire.Kind, node string) error {
	graph := follow.GraphOf(kinds, node)
	if graph == nil {
		return fmt.Errorf("view %s: %w: add the Shared() of all packages that it is computed from to Config.Grains", node, wire.ErrNoSuchKind)
	}

	what := "a source that is no variable"
	for _, n := range graph.Nodes() {
		if k := kinds[n.Name].Node(); k != nil && k.Index != nil {
			what = n.Name + ", an index of grains"
		}
	}

	return fmt.Errorf("view %s reads %s, so a device cannot compute it. Read it from the silos: %w", node, what, wire.ErrUnsupported)
}

// catchUpTime is how long a local view that nobody reads may lag. So what the device has released leaves the view's memory too.
const catchUpTime = time.Minute

// localView is a view over what the device holds. It pulls only the variables that have changed.
type localView struct {
	host     *Host
	kind     *wire.NodeKind
	plan     *plan
	watchers follow.Watchers

	// Host.mu guards these.
	changed map[wire.ID]struct{} // the variables that the network has not pulled yet
	timed   bool                 // catchUp will run

	mu       sync.Mutex
	network  *network // nil at first, and after a source has failed
	ages     uint64   // Node.Ages at the last pull
	all      wire.Materialized
	byKey    map[string]wire.Materialized // the same entries, by their encoded key; nil until somebody reads one key
	frontier wire.Frontier
}

// variableChanged is called under Host.mu.
func (v *localView) variableChanged(id wire.ID) {
	v.changed[id] = struct{}{}
	v.watchers.Wake()
	if !v.timed {
		v.timed = true
		time.AfterFunc(catchUpTime, v.catchUp)
	}
}

func (v *localView) catchUp() {
	v.host.mu.Lock()
	v.timed = false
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
	if v.host.life.Err() != nil {
		return ErrClosed
	}

	batches, err := v.pull()
	if err != nil {
		v.network = nil
		return v.plan.named(err)
	}

	change, whole, err := v.network.run(batches)
	if err != nil || len(change) == 0 && !whole {
		return v.plan.named(err)
	}

	var born, died any
	if whole {
		born, died, err = v.all.Replace([][]byte{change})
		v.frontier = wire.Frontier{Ingress: rand.Uint64() | 1}
	} else {
		born, died, err = v.all.Apply(change)
	}

	if err != nil {
		v.network = nil
		return v.plan.named(err)
	}

	v.frontier.Number++
	v.watchers.Tell(born, died, false)
	return v.index(born, died)
}

// pull returns a batch for each source. All are of one moment, so they have all of a group of changes, or none.
func (v *localView) pull() (batches [][]byte, err error) {
	node := v.host.config.Node
	var ids []wire.ID

	// A new network pulls all that is held. So does one whose variables may have expired, which the node does not report. It
	// also pulls those that it has had before (s.at), to find which are gone.
	if ages := node.Ages(); v.network == nil || ages != v.ages {
		v.ages = ages
		if v.network == nil {
			v.network = newNetwork(v.plan, v.host.config.Kinds)
		}

		for _, s := range v.network.sources {
			for _, key := range slices.AppendSeq(node.Held(s.id.Kind()), maps.Keys(s.at)) {
				ids = append(ids, wire.NewID(s.id.Kind(), key))
			}
		}
	}

	node.Still(func(from Puller) {
		// The node reports changes under its lock, so none is missing here.
		v.host.mu.Lock()
		if len(v.changed) > 0 {
			ids = slices.AppendSeq(ids, maps.Keys(v.changed))
			v.changed = map[wire.ID]struct{}{}
		}
		v.host.mu.Unlock()

		batches = make([][]byte, len(v.network.sources))
		for i, s := range v.network.sources {
			batches[i], err = s.pullHeld(from, ids)
			if err != nil {
				return
			}
		}
	})

	return batches, err
}

// pullHeld returns the change of the source's variables among ids. A variable that is not held any more becomes empty.
func (s *source) pullHeld(from Puller, ids []wire.ID) ([]byte, error) {
	var all [][]byte
	for _, id := range ids {
		if id.Kind() != s.id.Kind() {
			continue
		}

		batches, held, err := s.pull(from, id, nil)
		if held && err == nil {
			all = append(all, batches...)
			continue
		}

		delete(s.at, id.Key())

		// If even an empty state is refused, the key is none of the family's type. Silos leave such a variable out too.
		gone, refused := s.feed.Replace(id.Key(), s.lattice.New().State())
		if err != nil && refused == nil {
			return nil, fmt.Errorf("source %s: %w", id, err)
		}

		all = append(all, gone)
	}

	return follow.Sum(all)
}

// index applies a change of the view to byKey, if that is kept.
func (v *localView) index(born, died any) error {
	if v.byKey == nil {
		return nil
	}

	changes := map[string][]flow.Weighted[string]{}
	for _, item := range follow.Weigh(follow.Weigh(nil, v.kind, died, -1), v.kind, born, +1) {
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
			return v.plan.named(err)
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

// copy returns the rows, and perhaps those of other keys. The caller holds mu.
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

// Frontier implements wire.Followed. It cannot be compared with those of other nodes.
func (r localRows) Frontier() wire.Frontier {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.frontier
}

// Watch implements wire.Followed. After the first change it tells those of all keys.
func (r localRows) Watch(ctx context.Context, changed func(born, died any, reset bool) bool) error {
	r.mu.Lock()
	first := r.copy().All()
	w := r.watchers.Add()
	r.mu.Unlock()
	return w.Run(ctx, first, r.host.life.Done(), r.refresh, changed)
}
