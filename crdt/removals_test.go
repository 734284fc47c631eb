package crdt_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
)

func TestWhichTypesKeepRemovals(t *testing.T) {
	t.Parallel()

	type tagged struct {
		*crdt.Set[string]
		gone *crdt.RWSet[string]
	}

	for _, state := range []any{new(crdt.Set[int]), new(crdt.ORMap[int, *crdt.CounterStore]), new(crdt.EWFlag), new(crdt.MVRegister[int]),
		new(crdt.Counter), new(crdt.BoundedCounter)} {
		require.False(t, crdt.KeepsRemovals(state), "%T", state)
	}

	for _, state := range []any{new(crdt.RWSet[int]), new(crdt.RegisterMap[int, int]), new(crdt.DWFlag), &tagged{gone: crdt.NewRWSet[string]()}} {
		require.True(t, crdt.KeepsRemovals(state), "%T", state)
	}
}
