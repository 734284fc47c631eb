package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestMemory(t *testing.T) {
	t.Parallel()
	statetest.Run(t, func(*testing.T) state.Provider { return &state.Memory{} })
}

func TestByKind(t *testing.T) {
	t.Parallel()

	statetest.Run(t, func(*testing.T) state.Provider {
		return state.ByKind(map[string]state.Provider{"test.Grain": &state.Memory{}, "": &state.Memory{}})
	})
	_, err := state.ByKind(nil).Load(t.Context(), state.Owner{Grain: wire.NewID("shop.Cart", "x")}, nil)
	require.EqualError(t, err, `state.ByKind names no provider for shop.Cart, and none for ""`)
}
