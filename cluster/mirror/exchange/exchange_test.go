package exchange

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestTablesFindTheDifference(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for _, differing := range []int{0, 1, 7, 200, 5000} {
		var subscriber Encoder
		silo := make(Table, 1<<14)
		var want []uint64
		for i := range 10_000 {
			id := random.Uint64()
			if i < differing {
				want = append(want, id)
			}
			if i >= differing || i%2 == 0 {
				subscriber.Add(id)
			}
			if i >= differing || i%2 == 1 {
				silo.Flip(id)
			}
		}

		var cells Table
		var ids []uint64
		for ok := false; !ok; ids, ok = cells.Differing(silo) {
			cells = append(cells, subscriber.Upto(len(cells)+1+len(cells)/16)...)
		}

		require.Len(t, ids, differing)
		require.Len(t, intersect(ids, want), differing)
		require.LessOrEqual(t, len(cells), 20+differing*17/10)
	}
}

func intersect(a, b []uint64) (both []uint64) {
	in := map[uint64]bool{}
	for _, id := range b {
		in[id] = true
	}

	for _, id := range a {
		if in[id] {
			both = append(both, id)
		}
	}

	return both
}

// Silos and devices of all builds and machines must agree on these.
func TestCellsOfANameNeverChange(t *testing.T) {
	t.Parallel()

	id, _ := Seed(1).Hash("barolo")
	var cells []uint32
	for w := (walk{id: id}); w.index < MaxCells; w.next() {
		cells = append(cells, w.index)
	}

	require.Equal(t, []uint32{0, 2, 3, 6, 14, 28, 91, 220, 355, 387, 888, 959, 1235, 1433, 4952, 5630, 9057, 9470, 34472}, cells)
}

// An id that is in one of its cells alone comes back each time that it is taken out.
func TestCellsThatNoSetHasMadeEnd(t *testing.T) {
	t.Parallel()
	cells := make(Table, FirstCells)
	cells[0] = cellOf(42)
	ids, _ := cells.Differing(make(Table, FirstCells))
	require.Len(t, ids, FirstCells)
}

var full = &Message{
	Type: Compare, View: "v", Subscription: 1, Fingerprint: 2, Seed: 3, State: State{4, Whole{5, 6}, wire.Frontier{Ingress: 7, Number: 8}},
	Batch: []byte{9}, Drop: []uint64{10}, Cells: []Cell{{11, 12}}, Entries: [][]byte{{}, {13}}, Want: 14, Part: 15,
	More: true, Reset: true, Behind: true, Denied: "no", Failure: &wire.OperatorError{Operator: "o"},
}

func TestMessageSurvives(t *testing.T) {
	t.Parallel()

	m, err := Decode(full.Encode())
	require.NoError(t, err)
	require.Equal(t, full, m)

	for _, bad := range [][]byte{wire.AppendBytes(nil, 15, []byte{1}), (&Message{Entries: make([][]byte, maxEntries+1)}).Encode()} {
		_, err = Decode(bad)
		require.ErrorIs(t, err, wire.ErrDecode)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(full.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Decode(b)
		if err != nil {
			require.ErrorIs(t, err, wire.ErrDecode)
			return
		}

		again, err := Decode(m.Encode())
		require.NoError(t, err)
		require.Equal(t, m.Encode(), again.Encode())

		ids, _ := Table(m.Cells).Differing(make(Table, len(m.Cells)))
		require.LessOrEqual(t, len(ids), len(m.Cells))
		_, _ = m.Whole.After(m.Seed, m.Batch)
	})
}
