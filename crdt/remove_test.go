package crdt

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

// What is taken out in order moves nothing, from either end, and the rest stays as it was.
func TestWithout(t *testing.T) {
	t.Parallel()

	const n = 1000
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}

	front := append([]int(nil), all...)
	for i := range n - 1 {
		next := &front[1]
		front = deleteAt(front, 0)
		require.Same(t, next, &front[0], "it was moved")
		require.Equal(t, i+1, front[0])
	}

	for at := range 10 {
		some := deleteAt(append([]int(nil), all[:10]...), at)
		require.Equal(t, append(append([]int(nil), all[:at]...), all[at+1:10]...), some)
	}
}

// Removing costs the same for each dot, however many there are.
func BenchmarkRemoveManyDots(b *testing.B) {
	for _, n := range []int{2_000, 20_000, 200_000} {
		b.Run(fmt.Sprint("counter of a map/", n), func(b *testing.B) {
			m := NewORMap[string, *CounterStore]()
			by := &Minter{Actor: 1}
			for range n {
				m.Update("k", func(c *CounterStore) Change[*CounterStore] { return c.Add(by, 1) })
			}

			for b.Loop() {
				b.StopTimer()
				c := m.Clone()
				b.StartTimer()
				c.Remove("k")
			}

			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/dot")
		})

		b.Run(fmt.Sprint("flag of many actors/", n), func(b *testing.B) {
			f := NewEWFlag()
			for i := range n {
				f.Join(NewEWFlag().Enable(&Minter{Actor: Actor(i + 1)}))
			}

			for b.Loop() {
				b.StopTimer()
				c := f.Clone()
				b.StartTimer()
				c.Disable()
			}

			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/dot")
		})
	}
}

// The actor of drafts is nobody else's: a state that held a dot of it would end all drafts.
func TestTheActorOfDraftsIsRefused(t *testing.T) {
	t.Parallel()
	s := NewSet[string]()
	require.Panics(t, func() { s.Add(&Minter{Actor: math.MaxUint64}, "x") })
	require.True(t, s.IsEmpty())
	require.NotPanics(t, func() { s.Clone().Add(NewDraft(), "y") })
}
