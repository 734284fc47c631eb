package host

import (
	"math"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
)

// Survey keeps the longest turns, the longest first.
func TestSurveyKeepsTheLongest(t *testing.T) {
	t.Parallel()

	var s Survey
	for _, d := range []time.Duration{3, 1, 9, 5, 5, 7, 2} {
		s.add(Turn{For: d}, 3)
	}

	require.Equal(t, []Turn{{For: 9}, {For: 7}, {For: 5}}, s.Turns)
}

// A compactTime measures how long ago something happened, even if its milliseconds wrap around.
func TestStamps(t *testing.T) {
	t.Parallel()
	for _, began := range []time.Duration{0, time.Millisecond, math.MaxUint32 * time.Millisecond, 400 * 24 * time.Hour} {
		require.NotZero(t, compactTimeOf(began))
		for _, took := range []time.Duration{0, time.Second, 20 * 24 * time.Hour} {
			require.InDelta(t, took, compactTimeOf(began).since(began+took), float64(2*time.Millisecond))
		}
		require.Zero(t, compactTimeOf(began+time.Second).since(began), "clocks of two processors may differ")
	}

	require.LessOrEqual(t, unsafe.Sizeof(turn{}), uintptr(160), "each call allocates one: beyond that it takes the next size")
}
