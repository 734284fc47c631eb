package host

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// simulate runs a test on n started hosts, in simulated time.
func simulate(t *testing.T, n int, test func(*testing.T, *world), setup ...func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, n, 1)
		for _, f := range setup {
			f(w)
		}

		w.startAll()
		w.synced()
		test(t, w)
	})
}

// demanded requires that a property holds, and that it does not if hosts ignore guarantees.
func demanded(t *testing.T, n int, holds func(*testing.T, *world) bool) {
	faults.Need(t)
	for _, ignore := range []bool{false, true} {
		simulate(t, n, func(t *testing.T, w *world) {
			require.Equal(t, !ignore, holds(t, w), "ignoreGuarantees: %v", ignore)
		}, func(w *world) { w.hooks.ignoreGuarantees = faults.Switch(ignore) })
	}
}

// user is the engine of handles at a host or a client.
type user struct {
	wire.Engine
	kinds map[string]wire.Kind
	at    interface {
		Read(context.Context, wire.ID, func(wire.Object)) error
		Mutate(context.Context, wire.ID, []byte) error
	}
}

func (u user) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	return u.at.Read(ctx, id, use)
}
func (u user) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	return u.at.Mutate(ctx, id, op)
}
func (u user) Hosted(name string) (wire.Kind, bool) {
	k, ok := u.kinds[name]
	return k, ok
}

func (w *world) on(i int) wire.Place { return wire.NewPlace(user{kinds: w.kinds, at: w.host(i)}) }

func (w *world) client() wire.Place { return w.through(wires{w, -1, 0}) }

func (w *world) through(t Transport) wire.Place {
	return wire.NewPlace(user{kinds: w.kinds, at: NewClient(w.views, w.kinds, t, w.limit)})
}

// first returns the node that clients ask first for a variable.
func (w *world) first(id wire.ID) int {
	return w.index(w.views.Current().Replicas(id, w.kinds[id.Kind()].Variable().Replicas)[0].ID)
}

// kill cuts the power of a node, and the view knows.
func (w *world) kill(i int) {
	w.crash(i, 0)
	w.notify(i, false)
}

func (w *world) loseReplies(on bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lose = on
}

// inBag reports whether theBag holds an element at a place.
func inBag(ctx context.Context, t *testing.T, p wire.Place, e string) bool {
	t.Helper()
	held, err := bag.On(p).Contains(ctx, e)
	require.NoError(t, err)
	return held
}

func requireNotExecuted(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, wire.ErrNotExecuted)
	require.NotErrorIs(t, err, wire.ErrUnknown)
}

func requireUnknown(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, wire.ErrUnknown)
	require.NotErrorIs(t, err, wire.ErrNotExecuted)
}
