package view

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASiloThatHasLeftDoesNotCountAsRemoved(t *testing.T) {
	var h Holder
	require.False(t, h.WasRemoved("a"))

	for i, step := range []struct {
		incarnation uint64
		state       State
		wasRemoved  bool
	}{
		{1, Active, false}, {1, Leaving, false}, {1, Dead, false}, {1, Dead, false},
		{2, Active, false}, {2, Dead, true}, {3, Joining, false},
	} {
		h.Set(&Table{Number: uint64(i + 1), Members: []Member{{Run: Run{ID: "a", Incarnation: step.incarnation}, State: step.state}}})
		require.Equal(t, step.wasRemoved, h.WasRemoved("a"), "step %d", i)
		require.False(t, h.WasRemoved(""), "a client")
	}
}
