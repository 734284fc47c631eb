package host_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func saving(t *testing.T, silos int) *world {
	w := &world{t: t, network: &actor.Network{}, runs: map[string]int{}, ledger: commit.NewLedger(commit.Config{}), saves: true}
	w.with(silos)
	w.up(1, w.silos...)
	return w
}

func saves(n int64) script {
	return func(ctx context.Context, g *grain) error {
		g.saved.Value = n
		return g.saved.Save(ctx)
	}
}

// expect fails the call where the grain has something else in memory.
func expect(n int64, isSaved bool) script {
	return func(_ context.Context, g *grain) error {
		if g.saved.Value != n || g.saved.IsSaved() != isSaved {
			return errors.New("something else is in memory")
		}
		return nil
	}
}

// What was saved is there before the first turn of the next activation, on any silo; what was not is gone.
func TestDurableStateOutlivesItsActivation(t *testing.T) {
	t.Parallel()

	w := saving(t, 2)
	key := w.key(0, 0)
	first := int64(-1)
	w.onActivate = func(_ context.Context, g *grain) error {
		first = g.saved.Value
		return nil
	}

	require.NoError(t, w.call(t.Context(), w.silos[0], key, expect(0, false)))
	require.NoError(t, w.call(t.Context(), w.silos[0], key, saves(7)))

	require.NoError(t, w.call(t.Context(), w.silos[0], key, func(ctx context.Context, g *grain) error {
		g.saved.Value = 8
		grains.Deactivate(g)
		return nil
	}))

	require.NoError(t, w.call(t.Context(), w.silos[0], key, expect(7, true)))
	require.EqualValues(t, 7, first, "OnActivate came before the state")
	w.up(2, w.silos[1])
	require.NoError(t, w.call(t.Context(), w.silos[1], key, expect(7, true)))

	require.NoError(t, w.call(t.Context(), w.silos[1], key, func(ctx context.Context, g *grain) error {
		g.saved.Value = 9
		if err := g.saved.Load(ctx); err != nil || g.saved.Value != 7 {
			return errors.New("the change was not taken back")
		}
		return g.saved.Clear(ctx)
	}))

	require.NoError(t, w.call(t.Context(), w.silos[1], key, expect(0, false)))
	require.NoError(t, w.call(t.Context(), w.silos[1], key, saves(0)))
	require.NoError(t, w.call(t.Context(), w.silos[1], key, expect(0, true)))
}

// A transaction may be the first to call a grain with durable state. What the silo writes for the activation is not a part of the
// transaction.
func TestABlockActivatesAGrainWithDurableState(t *testing.T) {
	t.Parallel()

	w := saving(t, 2)
	key := w.key(1, 0)
	undone := errors.New("undone")
	for _, want := range []error{undone, nil} {
		require.ErrorIs(t, txn.Atomic(within(t, 10*time.Second), w.silos[0], func(ctx context.Context) error {
			if err := w.call(ctx, w.silos[0], key, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) }); err != nil {
				return err
			}
			return want
		}), want)
	}

	require.EqualValues(t, 1, w.value(key))
	require.NoError(t, w.call(t.Context(), w.silos[0], key, saves(7)))
}

// A grain whose silo does not know yet that it has moved saves nothing any more, and learns why.
func TestAReplacedActivationSavesNothing(t *testing.T) {
	t.Parallel()

	w := saving(t, 2)
	key := w.key(0, 0)
	old, successor := w.silos[0], w.silos[1]
	require.NoError(t, w.call(t.Context(), old, key, saves(1)))
	successor.see(w.view(2, successor))
	require.NoError(t, w.call(t.Context(), successor, key, expect(1, true)))

	var saved error
	err := w.call(t.Context(), old, key, func(ctx context.Context, g *grain) error {
		saved = saves(2)(ctx, g)
		return saved
	})

	require.ErrorIs(t, saved, grains.ErrFenced)
	require.ErrorIs(t, err, grains.ErrUnknown)
	require.NoError(t, w.call(t.Context(), successor, key, saves(3)))
	require.NoError(t, w.call(t.Context(), successor, key, expect(3, true)))
}

func TestWhereDurableStateIsNotSaved(t *testing.T) {
	t.Parallel()

	w := saving(t, 1)
	key := w.key(0, 0)
	require.ErrorIs(t, w.callAs(t.Context(), w.silos[0], key, &look, saves(1)), txn.ErrReadOnly)
	require.ErrorIs(t, w.call(t.Context(), w.silos[0], key, func(ctx context.Context, g *grain) error {
		return txn.Atomic(ctx, g, func(ctx context.Context) error { return saves(1)(ctx, g) })
	}), grains.ErrSaveInBlock)
	require.ErrorIs(t, w.call(t.Context(), w.silos[0], key, func(ctx context.Context, g *grain) error {
		return txn.Atomic(ctx, g, func(context.Context) error { return saves(1)(ctx, g) })
	}), grains.ErrSaveInBlock, "with the context of the turn")
	require.ErrorIs(t, new(grains.State[int]).Save(t.Context()), wire.ErrUnbound)
	require.NoError(t, w.call(t.Context(), w.silos[0], key, expect(1, false)))
}

// failing is a provider whose next saves return errors, after they were done or not.
type failing struct {
	state.Memory
	mu   sync.Mutex
	next []failure
}

type failure struct {
	done bool
	err  error
}

func (f *failing) Save(ctx context.Context, by state.Owner, field state.Field, r state.Record) (string, error) {
	f.mu.Lock()
	var fails failure
	if len(f.next) > 0 {
		fails = f.next[0]
		f.next = f.next[1:]
	}
	f.mu.Unlock()

	if fails.err != nil && !fails.done {
		return "", fails.err
	}

	version, err := f.Memory.Save(ctx, by, field, r)
	if fails.err != nil {
		return "", fails.err
	}

	return version, err
}

// After an error that says nothing, the next save succeeds, whether the failed one was done or not. After one that says
// that somebody else has changed the state, the next call sees what is stored.
func TestSavesAfterFailures(t *testing.T) {
	t.Parallel()
	for _, done := range []bool{false, true} {
		w := saving(t, 1)
		p := &failing{}
		w.silos[0].host.States = p
		key := w.key(0, 0)
		require.NoError(t, w.call(t.Context(), w.silos[0], key, saves(1)))
		lost := errors.New("the answer was lost")
		p.next = []failure{{done, lost}, {done, lost}}

		for range 2 {
			require.ErrorContains(t, w.call(t.Context(), w.silos[0], key, saves(2)), "the answer was lost")
		}

		require.NoError(t, w.call(t.Context(), w.silos[0], key, expect(2, true)), "what is in memory stays")
		require.NoError(t, w.call(t.Context(), w.silos[0], key, saves(3)))

		by := state.Owner{Grain: wire.NewID(kindName, key), Token: 1}
		all, err := p.Load(t.Context(), by, []state.Field{{Number: 3}})
		require.NoError(t, err)
		_, err = p.Memory.Save(t.Context(), by, state.Field{Number: 3}, state.Record{Version: all[0].Version, Value: wire.IntCodec[int64]().Append(nil, 10)})
		require.NoError(t, err)
		require.ErrorContains(t, w.call(t.Context(), w.silos[0], key, saves(4)), state.ErrChanged.Error())
		require.NoError(t, w.call(t.Context(), w.silos[0], key, expect(10, true)))
	}
}
