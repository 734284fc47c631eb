package view

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// startLeaving returns a silo that leaves, holds no slots, and stays.
func startLeaving(t *testing.T) *keeping {
	a := newKeeping(t, 0)
	a.step(a.put(a.k.join))
	a.step(Stay{true})
	a.step(Stop{})
	a.step(a.put(Leave{a.run}))

	return a
}

func TestASiloThatStaysEndsOnlyByRemoval(t *testing.T) {
	t.Parallel()
	a := startLeaving(t)
	require.NotContains(t, a.asks(), Left{a.run})
	require.Equal(t, []Effect{Ended{Removed: true}}, a.step(a.put(Remove{Run: a.run})))
}

// SIGTERM may interrupt a drain that has just asked to leave. The silo must still pass its votes on, which a removed one does not.
func TestASiloCannotStayAfterItHasAskedToLeave(t *testing.T) {
	t.Parallel()
	a := startLeaving(t)
	a.step(Stay{false})
	require.Contains(t, a.asks(), Left{a.run})

	a.step(Stay{true})
	require.Equal(t, []Effect{Ended{Removed: false}}, a.step(a.put(Left{a.run})))
}
