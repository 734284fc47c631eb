package uneven

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

func TestSimulatedLoadsEvenOut(t *testing.T) {
	t.Parallel()
	for _, l := range Loads {
		for _, seed := range sim.Seeds(t, 1) {
			r := Simulate(l, seed)
			t.Logf("%s, seed %d: %+v", l.Name, seed, r)
			require.LessOrEqual(t, r.After, 1.2)
			require.False(t, l.Still && r.Moved > 0, "slots have moved")
			require.False(t, l.Hot && r.HotMoved > 0, "the hot grain has moved")
		}
	}
}

func TestBound(t *testing.T) {
	t.Parallel()
	require.Equal(t, 3.0, bound(Load{Grains: 32, Weight: equal}.weights()))
	require.Equal(t, 2.0, bound(Load{Grains: 24, Weight: equal}.weights()))
	require.Equal(t, 9.0, bound([]float64{1, 9, 1}))
}
