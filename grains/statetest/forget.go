package statetest

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
)

// RunForgetting is [Run] with [state.Owner.Forget] set, which lets the provider remove the records of fields without a value. It
// also tests that the provider lists no such field, and that it fences the saves of such fields.
func RunForgetting(t *testing.T, open func(t *testing.T) state.Fencer) {
	Run(t, func(t *testing.T) state.Provider { return Forgetting(open(t)) })
	t.Run("a field without a value has no record", func(t *testing.T) { testForgotten(t, open(t)) })
	t.Run("a fence takes slots without a load", func(t *testing.T) { testFence(t, Forgetting(open(t))) })
	t.Run("a first save comes before the next load, or fails", func(t *testing.T) { testFirstRace(t, Forgetting(open(t))) })
}

// Forgetting wraps p so that each owner has Forget set, as it has once no silo runs a release that needs the records of fields
// without a value.
func Forgetting(p state.Fencer) state.Fencer { return forgetting{p} }

type forgetting struct{ state.Fencer }

func (p forgetting) Load(ctx context.Context, caller state.Owner, fields []state.Field) ([]state.Record, error) {
	caller.Forget = true
	return p.Fencer.Load(ctx, caller, fields)
}

func (p forgetting) Save(ctx context.Context, caller state.Owner, f state.Field, r state.Record) (string, error) {
	caller.Forget = true
	return p.Fencer.Save(ctx, caller, f, r)
}

func testForgotten(t *testing.T, unwrapped state.Fencer) {
	p := Forgetting(unwrapped)
	load(t, unwrapped, owner("loaded", 1), nameField)
	load(t, p, owner("loaded", 2), nameField)
	old := save(t, p, owner("cleared", 2), nameField, "", "Ada")
	_, err := p.Save(t.Context(), owner("cleared", 3), nameField, state.Record{Version: load(t, p, owner("cleared", 3), nameField)[0].Version})
	require.NoError(t, err)

	for _, version := range []string{"", old} {
		_, err = p.Save(t.Context(), owner("cleared", 2), nameField, state.Record{Version: version, Value: []byte("late")})
		require.ErrorIs(t, err, state.ErrFenced)
	}

	require.Empty(t, listed(t, p, "test.Grain"))
	_, err = unwrapped.Save(t.Context(), owner("loaded", 1), nameField, state.Record{Value: []byte("late")})
	require.ErrorIs(t, err, state.ErrFenced, "an owner without Forget is fenced too")
}

func testFence(t *testing.T, p state.Fencer) {
	old := owner("a", 1)
	load(t, p, old, nameField)
	require.NoError(t, p.Fence(t.Context(), "test.Grain", map[int]uint64{old.Slot: 2, old.Slot + 1: 9}))
	require.NoError(t, p.Fence(t.Context(), "test.Grain", map[int]uint64{old.Slot: 1}))
	_, err := p.Save(t.Context(), old, nameField, state.Record{Value: []byte("late")})
	require.ErrorIs(t, err, state.ErrFenced)

	save(t, p, owner("a", 2), nameField, "", "Ada")
}

func testFirstRace(t *testing.T, p state.Fencer) {
	for token := uint64(1); token <= 50; token++ {
		key := fmt.Sprint(token)
		load(t, p, owner(key, token), nameField)
		var err error
		var saving sync.WaitGroup
		saving.Go(func() { _, err = p.Save(t.Context(), owner(key, token), nameField, state.Record{Value: []byte("Ada")}) })
		loaded := load(t, p, owner(key, token+1), nameField)[0]
		saving.Wait()

		if loaded.Value == nil {
			require.ErrorIs(t, err, state.ErrFenced)
		} else {
			require.NoError(t, err)
		}
	}
}
