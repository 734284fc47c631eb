package identity

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
)

// A copy of a directory has the store's id and the number of its last incarnation.
func TestToHaveTheStoreProvesNoCrash(t *testing.T) {
	store, err := consensus.OpenStore("")
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close()) }()
	after := func(last uint64) (outlived uint64, end func()) {
		c := Config{Store: store, Incarnation: last + 1, Log: slog.New(slog.DiscardHandler)}
		life := lifetime.New(nil, nil, nil)
		c.ProveCrash(life, last)
		return c.Outlived, func() { require.NoError(t, life.Close(t.Context(), func() bool { return true })) }
	}
	outlived, end := after(1)
	defer end()
	require.Zero(t, outlived, "the last run is on another machine")

	outlived, end = after(2)
	end()
	require.Zero(t, outlived, "it lives")

	outlived, end = after(3)
	end()
	require.Zero(t, outlived, "it was closed, and its process lives")
}
