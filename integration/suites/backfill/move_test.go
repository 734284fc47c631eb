package backfill

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// refuses checks that the i-th silo does not start with a provider.
func (c tested) refuses(i int, states state.Provider, why string) {
	c.t.Helper()
	err := c.Replace(c.t.Context(), i, first, states)
	require.ErrorAs(c.t, err, new(*silo.ConfigError))
	require.ErrorContains(c.t, err, why)
}

func TestStatesMoveInEachDirectionWhileCallsGoOn(t *testing.T) {
	t.Parallel()
	const purses, busy, cleared, events = 60, 20, 59, 70
	one, two := new(state.Memory), new(state.Memory)
	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		c.fill(purses, Transactional, Durable)
		for range events { // two segments and a snapshot
			c.do(30, Op{Field: Journal, Set: true, Euros: 1})
		}
		load := c.StartLoad(t.Context(), 2, busy, 50*time.Millisecond, Durable)
		move := func(from, to state.Provider) {
			c.replace(first, state.Move(from, to), 0, 1)
			time.Sleep(2 * time.Second)
			require.Contains(t, c.await(in(cluster.MigrationWaiting))[0].Detail, "another Config.States: silo-2:7020.")
			if to, ok := to.(*state.Memory); ok {
				require.Empty(t, valuesAt(t, to), "the third silo would not find them")
			}
			c.replace(first, state.Move(from, to), 2)
			c.await(IsDone)
			if from, ok := from.(*state.Memory); ok {
				require.Empty(t, valuesAt(t, from))
			}
		}

		move(state.Ledger, one)
		require.NoError(t, c.Stored(t.Context(), filepath.Join(t.TempDir(), "backup"), func(key string, f Field, _ []byte) {
			require.Equal(t, Transactional, f, "%s is still in the ledger", key)
		}))
		c.do(cleared, Op{Field: Durable, Set: true, Euros: None})
		c.refuses(0, nil, "this silo has none")
		c.refuses(0, two, "at another provider")
		c.replace(first, one)

		move(one, two)
		c.refuses(0, one, "at another provider")
		c.refuses(0, state.Move(one, state.Ledger), "at neither provider")
		c.replace(first, state.ByKind(map[string]state.Provider{Kind: two}))

		move(two, state.Ledger)
		c.replace(first, nil)
		require.Empty(t, load.Stop())
		_, failed := load.Take()
		for _, err := range failed { // a silo that stops refuses its own callers
			require.NotErrorIs(t, err, state.ErrChanged)
		}
		c.has(cleared, load.Amount, Transactional, Durable)
		require.EqualValues(t, None, c.do(cleared, Op{Field: Durable}))
		require.EqualValues(t, events, c.do(30, Op{Field: Journal, Events: true}))
	})
}

// fencer notes the slots that were fenced, and whether it was allowed to forget.
type fencer struct {
	state.Memory
	fenced  sync.Map
	forgets atomic.Bool
}

func (f *fencer) Fence(_ context.Context, _ string, tokens map[int]uint64) error {
	for slot := range tokens {
		f.fenced.Store(slot, true)
	}
	return nil
}

func (f *fencer) Save(ctx context.Context, by state.Owner, field state.Field, r state.Record) (string, error) {
	f.forgets.CompareAndSwap(false, by.Forget)
	return f.Memory.Save(ctx, by, field, r)
}

func TestAMoveFencesWhatAProviderHasForgotten(t *testing.T) {
	t.Parallel()
	from, to := new(fencer), new(fencer)
	run(t, silo.Config{States: from}, first, func(t *testing.T, c tested) {
		c.fill(3, Durable)
		from.forgets.Store(false)
		c.replace(first, state.Move(from, unlisted{to}))
		c.await(IsDone)
		require.True(t, from.forgets.Load())
		require.False(t, to.forgets.Load(), "its wrapper hides Fence")

		for slot := range view.Slots {
			_, fenced := from.fenced.Load(slot)
			require.True(t, fenced, "slot %d", slot)
		}
	})
}

// A copy has the mark of its original. Nothing would move, and the copy would pass for complete.
func TestAMoveToACopyIsRefused(t *testing.T) {
	t.Parallel()
	original, dump := new(state.Memory), new(state.Memory)
	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		c.fill(3, Durable)
		c.replace(first, state.Move(state.Ledger, original))
		c.await(IsDone)
		c.replace(first, original)

		by := state.Owner{Grain: wire.NewID("martinelli.states", Kind), Token: 1}
		mark := []state.Field{{Number: 1}}
		records, err := original.Load(t.Context(), by, mark)
		require.NoError(t, err)
		_, err = dump.Load(t.Context(), by, mark)
		require.NoError(t, err)
		_, err = dump.Save(t.Context(), by, mark[0], state.Record{Value: records[0].Value})
		require.NoError(t, err)
		c.refuses(0, state.Move(original, dump), "a copy of their provider")
	})
}

func TestAMoveThatCannotFinishKeepsBothProvidersAndCanBeReversed(t *testing.T) {
	t.Parallel()

	const purses, loaded = 30, 10
	from, to := new(state.Memory), new(state.Memory)
	run(t, silo.Config{States: unlisted{from}}, first, func(t *testing.T, c tested) {
		c.fill(purses, Durable)
		there := state.Move(unlisted{from}, to)
		c.replace(first, there, 0)
		time.Sleep(time.Second)
		c.refuses(1, to, "at another provider")
		c.replace(first, there, 1, 2)
		require.Contains(t, c.await(in(cluster.MigrationOnUse))[0].Detail, "move only when their grains are loaded")

		c.has(loaded, filled, Durable)
		require.Len(t, valuesAt(t, to), loaded)
		require.Len(t, valuesAt(t, from), purses-loaded)

		c.do(0, Op{Field: Durable, Set: true, Euros: None})

		c.refuses(0, to, "are moving between two providers")
		c.refuses(0, from, "are moving between two providers")
		c.refuses(0, state.Move(from, new(state.Memory)), "are moving between other providers")

		amount := func(n int, _ Field) int64 {
			if n == 0 {
				return None
			}
			return int64(n)
		}

		c.replace(first, state.Move(to, from), 0)
		time.Sleep(time.Second)
		c.has(purses, amount, Durable)
		c.replace(first, state.Move(to, from), 1, 2)
		c.await(IsDone)
		require.Empty(t, valuesAt(t, to))

		c.replace(first, from)
		c.has(purses, amount, Durable)
	})
}

// stubborn removes nothing while it is told so.
type stubborn struct {
	*state.Memory
	keeps atomic.Bool
}

func (s *stubborn) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	if r.Value == nil && s.keeps.Load() {
		return "", errors.New("the disk is full")
	}
	return s.Memory.Save(ctx, by, f, r)
}

func TestAValueThatIsMovedHalfIsNotServed(t *testing.T) {
	t.Parallel()

	const purses = 20
	from := &stubborn{Memory: new(state.Memory)}
	to := new(state.Memory)
	run(t, silo.Config{States: from}, first, func(t *testing.T, c tested) {
		c.fill(purses, Durable)
		from.keeps.Store(true)
		c.replace(first, state.Move(from, to))
		m := c.await(func(m cluster.Migration) bool { return m.Failed == purses })[0]
		require.Contains(t, m.Failures[0].Error, "the disk is full")

		_, err := Do(t.Context(), c.Silo(0), Key(0), Op{Field: Durable, Set: true, Euros: None})
		require.ErrorContains(t, err, "the disk is full", "the old value would come back")
		c.Kill(2)
		from.keeps.Store(false)
		c.await(IsDone)
		c.has(purses, filled, Durable)
	})
}

func TestGrainsThatWereLoadedBeforeAMoveSaveAfterIt(t *testing.T) {
	t.Parallel()

	const purses = 30
	from, to := new(state.Memory), new(state.Memory)
	run(t, silo.Config{States: from}, first, func(t *testing.T, c tested) {
		c.fill(purses/2, Durable)
		c.replace(first, state.Move(from, to), 0, 1)
		c.Kill(2)
		time.Sleep(10 * time.Second)

		for n := range purses { // two thirds stay where they are when the third silo is back
			c.do(n, Op{Field: Durable})
		}

		require.Empty(t, valuesAt(t, to), "the third silo may come back as it was")
		c.replace(first, state.Move(from, to), 2)
		c.await(IsDone)
		require.NotZero(t, c.active())

		c.fill(purses, Durable)
		require.Empty(t, valuesAt(t, from))
		require.Len(t, valuesAt(t, to), purses)
	})
}
