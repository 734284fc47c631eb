package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// An activation that observes and stops all its life keeps nothing of that, and no observer ends twice.
func TestObserversOfAGrainAreForgottenWhenTheyStop(t *testing.T) {
	t.Parallel()

	var s observerTable
	var a activation
	ended := map[uint64]int{}
	for number := range uint64(3) {
		s.add(&a, wire.ObserverRef{Number: number}, func() { ended[number]++ })
	}

	s.remove(&a, wire.ObserverRef{Number: 0})
	s.remove(&a, wire.ObserverRef{Number: 0})
	require.Len(t, s.byActivation[&a], 2)

	s.end(&a)
	require.Equal(t, map[uint64]int{0: 1, 1: 1, 2: 1}, ended)
	require.Empty(t, s.byActivation)
	require.Zero(t, s.count.Load())
}
