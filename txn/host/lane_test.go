package host

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// attempts lets so many run one after another.
func (l *lane) attempts(n int, wounded, waits bool) {
	for range n {
		v := &visit{lane: l}
		v.enter()
		if waits {
			v.Leave()
		}
		v.end(wounded)
	}
}

func TestTheLaneIsOpenWhileItPays(t *testing.T) {
	t.Parallel()
	l, period := &lane{}, tuning.Get().LaneBlocks
	for range 100 {
		l.attempts(1, true, false)
		l.attempts(3, false, false)
	}
	require.False(t, l.isOpen(), "a quarter are wounded")
	l.attempts(100, true, true)
	require.False(t, l.isOpen(), "it would not help those that wait for other silos")
	l.attempts(16, true, false)
	require.True(t, l.isOpen())
	l.attempts(period, false, false)
	require.False(t, l.isOpen(), "it tries without")
	l.attempts(16, true, false)
	require.True(t, l.isOpen())
	l.attempts(16, false, true)
	require.False(t, l.isOpen(), "too many have left it")
	l.attempts(period/laneRest, true, false)
	require.False(t, l.isOpen(), "it stays closed")
	l.attempts(16, true, false)
	require.True(t, l.isOpen())
}

func TestNobodyKeepsTheLane(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &lane{}
		l.attempts(16, true, false)
		hangs, gone, next := &visit{lane: l}, &visit{lane: l}, &visit{lane: l}
		require.False(t, hangs.enter())
		require.True(t, gone.enter())
		require.True(t, next.enter())
		over, cancel := context.WithCancel(t.Context())
		cancel()
		gone.await(over)
		gone.end(false)
		began := time.Now()
		next.await(t.Context())
		require.Equal(t, tuning.Get().LaneTime, time.Since(began))
		hangs.end(false)
		require.Same(t, next, l.holder)
		next.end(false)
		require.False(t, (&visit{lane: l}).enter())
	})
}
