package device

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A peer has pushed the second change. Its receipt covers the first too, and does not report whether that was refused.
func TestAPartOfAReceiptHidesNoRefusal(t *testing.T) {
	hear := func(t *testing.T, blind bool) (*world, *simDevice) {
		w, add := calmWorld(t)
		d := &simDevice{disk: map[string][]byte{}, blind: true}
		if blind {
			w.add(d)
			w.open(d)
		} else {
			w.runUntilIdle()
			d = w.devices[0]
			w.disconnect(d)
		}

		first := add(d)
		add(d)
		w.denied = 1 << first
		v := d.vars.byID[w.id]
		part := Receipt{v.log[1].Opening.Name, commit.Receipt{Count: 2, Sum: v.log[1].Sum}, 1}
		d.peerInput.absorbShared(v, peerShare{Share: &Share{Variable: w.id, Receipts: []Receipt{part}}, hasBase: !blind})

		return w, d
	}

	t.Run("a device without a copy asks a silo", func(t *testing.T) {
		w, d := hear(t, true)
		require.Equal(t, 2, d.Count())
		w.runUntilIdle()
		require.Len(t, d.Refused(), 1)
		require.Equal(t, commit.CauseDenied, d.Refused()[0].Refusal)
	})

	t.Run("a device with a copy says that it does not know", func(t *testing.T) {
		_, d := hear(t, false)
		require.Len(t, d.Refused(), 1)
		require.Equal(t, commit.CauseForgotten, d.Refused()[0].Refusal)
	})

	t.Run("in a random history", func(t *testing.T) {
		_, err := run(50211, slices.Concat(plain(), drafted()), mutation{})
		require.NoError(t, err)
	})
}

func TestMergedReceiptsKnowWhatTheyLack(t *testing.T) {
	var all []Receipt
	answer := func(first, last uint64, refusals ...commit.Refusal) uint64 {
		mergeReceipt(&all, Receipt{Receipt: commit.Receipt{Count: last, Refusals: refusals}, Untold: first - 1})
		return all[0].Untold
	}
	require.Zero(t, answer(1, 2))
	require.Zero(t, answer(3, 4), "the parts fit")
	require.EqualValues(t, 5, answer(6, 6), "nobody has told of change 5")

	for n := uint64(7); n < 100; n++ {
		answer(n, n, commit.Refusal{First: n, Last: n, Cause: commit.CauseDenied})
	}

	for n := uint64(7); n < 100; n++ {
		_, hasRefusal := all[0].Refused(n)
		require.Equal(t, n > all[0].Untold, hasRefusal, "change %d", n)
	}
}

func TestAReceiptWithAGapKeepsTheRefusalsInIt(t *testing.T) {
	denied := func(n uint64) commit.Refusal { return commit.Refusal{First: n, Last: n, Cause: commit.CauseDenied} }
	all := []Receipt{{Receipt: commit.Receipt{Count: 6, Refusals: []commit.Refusal{denied(1), denied(5)}}}}
	mergeReceipt(&all, Receipt{Receipt: commit.Receipt{Count: 9, Refusals: []commit.Refusal{denied(1), denied(8)}}, Untold: 6})
	require.Equal(t, []commit.Refusal{denied(1), denied(5), denied(8)}, all[0].Refusals)
	require.Zero(t, all[0].Untold)
}

func TestAnUntoldChangeDoesNotShowTheRestOfItsGroup(t *testing.T) {
	v := &variable{receipts: []Receipt{{Opening: 7, Receipt: commit.Receipt{Count: 3}, Untold: 2}}}
	for number, want := range map[uint64]bool{2: true, 3: false} {
		processed, refused := New(Config{}).openings.outcome(v, &commit.Change{Opening: commit.Opening{Name: 7}, Number: number})
		require.True(t, processed)
		require.Equal(t, want, refused)
	}
}
