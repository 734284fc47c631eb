package features

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/txn"
)

// requireBalance reads a balance with a lock, and in a read-only transaction, which takes none.
func (w *world) requireBalance(key string, want int64) {
	w.t.Helper()

	account := GetAccount(w, key)
	require.Equal(w.t, want, must(account.Balance(w.ctx)))

	for _, c := range w.callers() {
		require.Equal(w.t, want, must(txn.ReadAtomic(w.ctx, c, GetAccount(c, key).Balance)))
	}
}

// Zero is stored as no bytes. If that were taken for an absent state, an empty account would get its opening balance again.
func TestAStoredZeroIsNotTheInitialValue(t *testing.T) {
	run(t, graintest.Config{Ledgers: 2}, func(t *testing.T, w *world) {
		w.requireBalance("ada", Opening)
		require.Zero(t, must(GetAccount(w, "ada").Add(w.ctx, -Opening)))
		w.requireBalance("ada", 0)

		require.NoError(t, w.put(w.record("features.Account", "ada", "balance"), "imported"))
		w.crashAll()

		w.requireBalance("ada", 0)
		w.requireBalance("imported", 0)
		w.requireBalance("bob", Opening)
	})
}

func TestADeletionRestoresTheInitialValue(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		ada := GetAccount(w, "ada")
		must(ada.Add(w.ctx, 5))

		err := txn.Atomic(w.ctx, w, func(ctx context.Context) error {
			must(ada.Close(ctx))
			return ErrAbort
		})
		require.ErrorIs(t, err, ErrAbort)
		w.requireBalance("ada", Opening+5)

		require.EqualValues(t, Opening, must(ada.Close(w.ctx)))
		w.requireBalance("ada", Opening)

		w.crashAll()
		require.EqualValues(t, Opening+1, must(ada.Add(w.ctx, 1)))
	})
}

func TestAnInitialMapCanBeUpdated(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		require.Equal(t, 1, must(GetAccount(w, "ada").Count(w.ctx, "x")))
		require.Equal(t, 2, must(GetAccount(w, "ada").Count(w.ctx, "x")))
		require.Equal(t, 1, must(GetAccount(w, "bob").Count(w.ctx, "x")))
	})
}

// Orleans has lost the initial value after a clear (issues 1703 and 9619).
func TestTheInitialValueOfADurableState(t *testing.T) {
	t.Parallel()

	for name, provider := range map[string]state.Provider{"ledger": nil, "provider": new(state.Memory)} {
		t.Run(name, func(t *testing.T) { run(t, graintest.Config{States: provider}, testInitialSettings) })
	}
}

func testInitialSettings(t *testing.T, w *world) {
	initial := Settings{Limit: Opening, Tags: map[string]bool{"new": true}}
	ada := GetAccount(w, "ada")

	require.NoError(t, ada.Tag(w.ctx, "unsaved"))
	require.Equal(t, initial, must(GetAccount(w, "bob").Settings(w.ctx)))
	require.NoError(t, ada.Reload(w.ctx))
	require.Equal(t, initial, must(ada.Settings(w.ctx)))

	require.NoError(t, ada.Set(w.ctx, 0))
	w.crashAll()
	require.Equal(t, Settings{}, must(ada.Settings(w.ctx)))
	require.NoError(t, ada.Tag(w.ctx, "after a load"), "the map was saved empty")

	require.NoError(t, ada.Reset(w.ctx))
	require.Equal(t, initial, must(ada.Settings(w.ctx)))
	require.NoError(t, ada.Tag(w.ctx, "after a clear"))
	require.Equal(t, initial, defaults)
}
