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
func (s *serializer) attempts(n int, wounded, waits bool) {
	for range n {
		v := &serialTicket{serializer: s}
		v.enter()
		if waits {
			v.Leave()
		}

		v.end(wounded)
	}
}

func TestTheLaneIsOpenWhileItPays(t *testing.T) {
	t.Parallel()

	s := &serializer{}
	period := tuning.Get().LaneBlocks

	for range 100 {
		s.attempts(1, true, false)
		s.attempts(3, false, false)
	}

	require.False(t, s.isOn(), "a quarter are wounded")
	s.attempts(100, true, true)
	require.False(t, s.isOn(), "it would not help those that wait for other silos")

	s.attempts(16, true, false)
	require.True(t, s.isOn())
	s.attempts(period, false, false)
	require.False(t, s.isOn(), "it tries without")

	s.attempts(16, true, false)
	require.True(t, s.isOn())
	s.attempts(16, false, true)
	require.False(t, s.isOn(), "too many have left it")

	s.attempts(period/serialCooldownDivisor, true, false)
	require.False(t, s.isOn(), "it stays closed")
	s.attempts(16, true, false)
	require.True(t, s.isOn())
}

func TestNobodyKeepsTheLane(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &serializer{}
		s.attempts(16, true, false)
		hangs := &serialTicket{serializer: s}
		gone := &serialTicket{serializer: s}
		next := &serialTicket{serializer: s}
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
		require.Same(t, next, s.holder)
		next.end(false)
		require.False(t, (&serialTicket{serializer: s}).enter())
	})
}
