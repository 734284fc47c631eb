package commit

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// A map of Go grows where keys come and go.
func TestTableDoesNotGrow(t *testing.T) { // not in parallel: it looks at the memory of the process
	const live = 4000
	some := newTable[ID, storedOutcome]()
	seq := uint64(0)
	memory := func(n int) int {
		for range n {
			seq++
			some.put(ID{1, seq}, storedOutcome{n: uint32(seq)})
			some.remove(ID{1, seq - live})

			if seq%100_000 == 0 { // what changes while it is captured is merged afterwards
				some.capture()
				some.remove(ID{1, seq - live + 1})
				some.release()
			}
		}

		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)

		return int(m.HeapAlloc)
	}

	before := memory(2 * live)
	after := memory(3_000_000)
	require.InDelta(t, before, after, 500_000)

	for i := range uint64(live - 1) {
		k, ok := some.get(ID{1, seq - i})
		require.True(t, ok)
		require.Equal(t, uint32(seq-i), k.n)
	}

	require.Len(t, some.base, live)
}
