package derive_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/derive"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	errNotHeld = errors.New("not held")
	text       = wire.StringCodec[string]()
)

// node is a device without a network. As a Place it is what the application sees.
type node struct {
	wire.Engine
	*testing.T
	kinds map[string]wire.Kind
	host  *derive.Host

	mu         sync.Mutex
	variables  map[wire.ID]*variableState
	denied     map[wire.ID]bool
	online     bool
	waiting    bool // a change waits
	actors     crdt.Actor
	followed   map[string]*followed
	pulled     int // bytes
	pulls      int
	failures   []error
	beforePull func() // changes the node once, just before a pull gets the lock
	afterPull  func() // changes the node once, as soon as the lock of a pull is free
}

// variableState is one variable.
type variableState struct {
	held        bool
	base, shown wire.Object
	overlaid    bool
	trail       uint64
	novelties   [][]byte
}

// inNode runs a test on a node that is offline and holds nothing, on a simulated clock.
func inNode(t *testing.T, kinds []wire.Kind, test func(n *node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &node{
			T: t, kinds: map[string]wire.Kind{record.Name: record.Kind()},
			variables: map[wire.ID]*variableState{}, denied: map[wire.ID]bool{}, followed: map[string]*followed{},
		}

		for _, k := range kinds {
			n.kinds[k.Name()] = k
		}

		n.mu.Lock()
		var err error
		n.host, err = derive.New(derive.Config{Node: n, Kinds: n.kinds, Follow: n.mirror, NotHeld: errNotHeld, Failed: func(_, _ string, err error) {
			n.locked(func() { n.failures = append(n.failures, err) })
		}})
		n.mu.Unlock()

		require.NoError(t, err)
		defer n.host.Close()

		test(n)
	})
}

// pass lets time pass in the bubble.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (n *node) locked(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

// do changes the node, and waits for what follows at once.
func (n *node) do(change func()) {
	n.locked(change)
	synctest.Wait()
}

func (n *node) place() variable.Place { return wire.NewPlace(n) }

func (n *node) variableState(id wire.ID) *variableState {
	if n.variables[id] == nil {
		l := n.kinds[id.Kind()].Variable().Lattice
		n.variables[id] = &variableState{base: l.New(), shown: l.New(), trail: 1}
	}
	return n.variables[id]
}

func (n *node) setHeld(id wire.ID, held bool) {
	n.variableState(id).held = held
	n.host.VariableChanged(id)
}

func (n *node) hold(ids ...wire.ID) {
	n.do(func() {
		for _, id := range ids {
			n.setHeld(id, true)
		}
	})
}

func (n *node) release(id wire.ID) { n.do(func() { n.setHeld(id, false) }) }

func (n *node) set(online, waiting bool) {
	n.do(func() {
		n.online = online
		n.waiting = waiting
		n.host.SettledChanged()
	})
}

func (n *node) failed() (all []error) {
	n.locked(func() { all = slices.Clone(n.failures) })
	return all
}

func (n *node) apply(id wire.ID, op []byte, overlay bool) error {
	k := n.variableState(id)
	from := k.base
	if overlay {
		from = k.shown
		k.overlaid = true
	}

	op, err := from.Prepare(time.Now().UnixNano(), op)
	if err != nil {
		return err
	}

	n.actors++
	delta, _, err := n.kinds[id.Kind()].Variable().Lattice.Effect(n.actors, nil, op)
	if err != nil || delta == nil {
		return err
	}

	if !overlay {
		_, _ = k.base.Join(delta)
	}

	novelty, err := k.shown.Join(delta)
	if novelty != nil {
		k.novelties = append(k.novelties, novelty)
		n.host.VariableChanged(id)
	}

	return err
}

// Mutate changes the base, as the user or the silos do.
func (n *node) Mutate(_ context.Context, id wire.ID, op []byte) (err error) {
	n.locked(func() { err = n.apply(id, op, false) })
	return err
}

func (n *node) Overlay(id wire.ID, op []byte) (err error) {
	n.locked(func() { err = n.apply(id, op, true) })
	return err
}

func (n *node) DropOverlay(id wire.ID) {
	n.mu.Lock()
	defer n.mu.Unlock()

	k := n.variableState(id)
	k.shown = n.kinds[id.Kind()].Variable().Lattice.New()
	k.overlaid = false
	k.trail = k.trail + 1
	k.novelties = nil
	_, _ = k.shown.Join(k.base.State())
	n.host.VariableChanged(id)
}

func (n *node) Read(_ context.Context, id wire.ID, use func(wire.Object)) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	switch k := n.variableState(id); {
	case n.denied[id]:
		n.host.VariableChanged(id) // it is gone, once more
		return wire.ErrDenied
	case !k.held && !n.online:
		return errNotHeld
	case !k.held:
		n.setHeld(id, true)
	}

	use(n.variableState(id).shown)
	return nil
}

func (n *node) Keys(_ context.Context, family string) ([]string, error) {
	if !n.Settled() {
		return nil, session.ErrOffline
	}
	return n.Held(family), nil
}

func (n *node) Held(kind string) (keys []string) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for id, k := range n.variables {
		if id.Kind() == kind && k.held {
			keys = append(keys, id.Key())
		}
	}

	return keys
}

func (n *node) Pull(id wire.ID, at *wire.Tail) (state []byte, held bool) {
	n.Still(func(from derive.Puller) { state, held = from.Pull(id, at) })
	return state, held
}

func (n *node) Still(use func(derive.Puller)) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.beforePull != nil {
		n.beforePull()
		n.beforePull = nil
	}

	use(stillNode{n})
	if n.afterPull != nil {
		n.afterPull()
		n.afterPull = nil
	}
}

type stillNode struct{ *node }

func (n stillNode) Pull(id wire.ID, at *wire.Tail) (state []byte, held bool) {
	n.pulls++
	k := n.variableState(id)
	if !k.held {
		return nil, false
	}

	at.Reset = at.Trail != k.trail
	if at.Reset && k.shown.Hash() != 0 {
		state = k.shown.State()
	} else if !at.Reset {
		at.Novelties = k.novelties[at.Number:]
	}

	at.Trail = k.trail
	at.Number = uint64(len(k.novelties))
	n.pulled += len(state) + len(slices.Concat(at.Novelties...))

	return state, true
}

func (n *node) Ages() uint64 { return 0 }

func (n *node) Settled() (synced bool) {
	n.locked(func() { synced = n.online && !n.waiting })
	return synced
}

func (n *node) Follow(ctx context.Context, node string) (wire.Followed, error) {
	return n.host.Follow(ctx, node)
}

func (n *node) Hosted(name string) (wire.Kind, bool) {
	k, ok := n.kinds[name]
	return k, ok
}

// followed is a copy of a view of texts, as package mirror keeps it.
type followed struct {
	wire.Followed
	mu       sync.Mutex
	copy     wire.Materialized
	watchers follow.Watchers
}

func (f *followed) Use(use func(any)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	use(f.copy.Typed())
}

func (f *followed) Tap() (any, *follow.Watcher) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.copy.All(), f.watchers.Add()
}

func (f *followed) Drain(w *follow.Watcher) ([]follow.Change, wire.Frontier, error) {
	return w.Take(), wire.Frontier{Ingress: 2, Number: 7}, nil
}

func (n *node) mirror(_ context.Context, node string) (wire.Followed, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if f := n.followed[node]; f != nil {
		return f, nil
	}

	return nil, errNotHeld
}

// arrives makes the mirror's copy of a view these elements.
func (n *node) arrives(view flow.Node[string], elems ...string) {
	name := view.Spec().Name
	var items []flow.Weighted[string]
	for _, e := range elems {
		items = append(items, flow.Weighted[string]{Elem: e, Weight: 1})
	}

	n.do(func() {
		if n.followed[name] == nil {
			n.followed[name] = &followed{copy: n.kinds[name].Node().Materialize()}
		}

		f := n.followed[name]
		f.mu.Lock()
		defer f.mu.Unlock()

		born, died, err := f.copy.Replace([][]byte{flow.AppendBatch(nil, items, text)})
		require.NoError(n, err)
		f.watchers.Tell(born, died, false)
		n.host.ViewChanged(name)
	})
}

func (n *node) change(set *variable.SetHandle[string], add, remove []string) {
	n.Helper()
	require.NoError(n, set.Change(n.Context(), add, remove))
	synctest.Wait()
}

func (n *node) add(set *variable.SetHandle[string], elems ...string) { n.change(set, elems, nil) }
