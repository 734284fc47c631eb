package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// apply has some nodes take a delta from the log.
func (m *mesh) apply(pos uint64, nodes ...machine.NodeID) {
	for _, id := range nodes {
		h := m.hosts[id]
		h.step(Applied{[]Delta{{pos, key(0), h.set(key(0)).add(dot{9, pos}, "x")}}})
	}
}

func TestWhatAllTakeFromTheLogDoesNotTravel(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 6} {
		m := newMesh(t, nodes, nil, Config{}, hooks{})
		for pos := range uint64(20) {
			m.apply(pos+1, m.ids[1:]...)
			require.False(t, m.hosts[2].m.Idle())
			m.s.RunFor(100 * time.Millisecond)
			m.apply(pos+1, 1)
		}

		require.True(t, m.s.RunUntil(m.done, 200*time.Millisecond))
		require.Zero(t, m.tally)
	}
}

func TestANodeIsSentWhatItDidNotTakeFromTheLog(t *testing.T) {
	t.Parallel()
	for name, third := range map[string]func(*mesh){
		"it lags": func(*mesh) {},
		"it has left it out": func(m *mesh) {
			m.hosts[3].step(Omitted{key(0).Kind(), 2})
			m.apply(3, m.ids...)
		},
	} {
		m := newMesh(t, 3, nil, Config{}, hooks{})
		m.apply(1, m.ids...)
		m.apply(2, 1, 2)
		third(m)
		require.True(t, m.s.RunUntil(m.equal, 350*time.Millisecond), name)
		require.True(t, m.s.RunUntil(m.done, time.Second), name)
		require.LessOrEqual(t, m.payloads, 3*2, name)
	}
}

// An older build neither says how far it is, nor hears it.
func TestANodeThatDoesNotSayHowFarItIsIsSentAll(t *testing.T) {
	t.Parallel()

	m := newMesh(t, 3, nil, Config{}, hooks{})
	m.treeless = []machine.NodeID{3}
	m.apply(1, m.ids...)
	require.True(t, m.s.RunUntil(m.done, time.Second))
	require.Equal(t, 4, m.payloads)
}

func TestWhatWaitsForNeighboursToReachItIsBounded(t *testing.T) {
	t.Parallel()

	m := newMesh(t, 3, nil, Config{Window: 1000}, hooks{})
	for pos := range uint64(200) {
		m.apply(pos+1, 1)
		require.LessOrEqual(t, m.hosts[1].m.applied.bytes, 1000)
	}

	require.True(t, m.s.RunUntil(m.done, 10*time.Second))
}
