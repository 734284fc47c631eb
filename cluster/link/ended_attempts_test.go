package link

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestEnded(t *testing.T) { // not in parallel: it counts allocations
	var e Ended[uint64]
	seq := uint64(0)
	next := func() commit.Attempt {
		seq++
		return commit.Attempt{ID: commit.ID{Client: 1, Seq: seq}, N: 1}
	}

	some := func() {
		for range 1 << 17 {
			e.Put(next(), seq)
		}
	}

	some()
	require.Zero(t, testing.AllocsPerRun(10, some), "it grows") // on average: other goroutines allocate, too
	require.LessOrEqual(t, len(e.newer)+len(e.older), 2*minEndedAttempts)

	for i := range seq {
		a := commit.Attempt{ID: commit.ID{Client: 1, Seq: seq - i}, N: 1}
		v, ok := e.Get(a)
		if i < minEndedAttempts {
			require.True(t, ok)
		}
		if ok {
			require.Equal(t, seq-i, v)
		}
	}

	_, ok := e.Get(next())
	require.False(t, ok)
}

func TestEndedAges(t *testing.T) {
	t.Parallel()
	attempt := func(seq uint64) commit.Attempt { return commit.Attempt{ID: commit.ID{Client: 1, Seq: seq}, N: 1} }
	for _, n := range []uint64{2, minEndedAttempts + 1} {
		var e Ended[int]
		for seq := range n {
			e.Put(attempt(seq), 7)
		}

		e.Age()
		v, _ := e.Get(attempt(n - 2))
		require.Equal(t, 7, v)

		e.Age()
		e.Age()
		require.Zero(t, e)
	}
}
