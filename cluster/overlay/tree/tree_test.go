package tree

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLinksBeginEagerAndFollowPrunesAndGrafts(t *testing.T) {
	t.Parallel()

	var tr Tree[string]
	link := func() [2]bool { return [2]bool{tr.Eager("a"), tr.Grafted("a")} }
	require.Equal(t, [2]bool{true, false}, link())

	tr.Prune("a")
	tr.Prune("a")
	require.Equal(t, [2]bool{false, false}, link())
	require.True(t, tr.Eager("b"))

	tr.Graft("a")
	require.Equal(t, [2]bool{true, true}, link())
	tr.Prune("a")
	require.Equal(t, [2]bool{false, false}, link())

	tr.Forget("a")
	require.Equal(t, [2]bool{true, false}, link())
}

func TestPayloadsThatOvertakeEachOtherPruneOneLinkOfTwo(t *testing.T) {
	t.Parallel()
	var tr Tree[string]
	require.False(t, tr.Arrived("a", false))
	require.False(t, tr.Arrived("b", false))
	require.False(t, tr.Arrived("a", true))
	require.True(t, tr.Arrived("b", true))

	tr.Adopt("b")
	require.True(t, tr.Arrived("a", true))
	tr.Forget("b")
	require.False(t, tr.Arrived("c", false))
	require.False(t, tr.Arrived("c", true), "it has taken the place of the parent that left")
}

func TestAForestKeepsTheRootsThatAreUsed(t *testing.T) {
	t.Parallel()

	f := NewForest[int, string](4)
	f.Of(-1).Prune("a")
	f.Of(-2).Prune("a")

	for root := range 100 {
		require.True(t, f.Of(root).Eager("a"))
		require.False(t, f.Of(-1).Eager("a"))
		require.LessOrEqual(t, len(f.trees.young)+len(f.trees.old), 8)
	}

	require.True(t, f.Of(-2).Eager("a"))
	f.trees.Age()
	f.Forget("a")
	require.True(t, f.Of(-1).Eager("a"))
}

func TestRecentKeepsAKeyForTwoGenerations(t *testing.T) {
	t.Parallel()

	r := Recent[string, int]{Limit: 10}
	r.Put("a", 1)
	r.Age()
	n, _ := r.Get("a")
	require.Equal(t, 1, n)

	r.Age()
	_, found := r.Get("a")
	require.False(t, found)
}

// grafts returns the grafts of the seconds from first to last.
func grafts(m *Missing[string, string], first, last int) (all []string) {
	for s := first; s <= last; s++ {
		m.Due(time.Duration(s)*time.Second, func(id, from string) { all = append(all, fmt.Sprint(s, " ", id, " ", from)) })
	}
	return all
}

func TestAnnouncersAreGraftedInTurnAndEverMoreSeldom(t *testing.T) {
	t.Parallel()

	m := &Missing[string, string]{Wait: 3 * time.Second, Retry: time.Second, Limit: 2}
	for _, from := range []string{"a", "b", "a"} {
		require.True(t, m.Announced(0, "x", from))
	}

	require.True(t, m.Announced(0, "y", "a"))
	require.False(t, m.Announced(0, "z", "a"))
	m.Arrived("y")
	require.Equal(t, []string{"3 x a", "4 x b", "5 x a", "7 x b", "9 x a"}, grafts(m, 0, 12))

	m.Forget("b")
	require.Equal(t, []string{"13 x a"}, grafts(m, 13, 20))
	m.Withdraw("x", "a")
	require.False(t, m.Has("x"))
	require.Empty(t, grafts(m, 21, 100))
}

func TestAPayloadIsGivenUpAfterItsTries(t *testing.T) {
	t.Parallel()
	m := &Missing[string, string]{Retry: time.Second, Tries: 2, Limit: 1}
	m.Announced(0, "x", "a")
	require.Equal(t, []string{"0 x a", "1 x a"}, grafts(m, 0, 100))
	require.Zero(t, m.Len())
}

func TestWhatHasArrivedTakesNoRoom(t *testing.T) {
	t.Parallel()

	m := &Missing[int, string]{Limit: 10}
	m.Announced(0, -1, "a")

	for id := range 1000 {
		m.Announced(0, id, "a")
		m.Arrived(id)
	}

	require.Less(t, len(m.order), 10)
}
