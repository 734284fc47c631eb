package commit

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The sum covers all answers, hashes, deltas and snapshots. It was made by a build that knows nothing of regions.
func TestALedgerWithoutRegionsKeepsItsBytes(t *testing.T) {
	t.Parallel()

	l := NewLedger(Config{Silos: []string{"a"}, Effect: func(_ wire.ID, own, op []byte) ([]byte, []byte, error) {
		return append(bytes.Clone(own), op...), append(bytes.Clone(own), '.'), nil
	}})
	x, y := wire.NewID("words", "x"), wire.NewID("words", "y")

	transaction := func(seq uint64, late bool, variables ...wire.ID) Decision {
		d := Decision{Attempt: Attempt{ID{1, seq}, 1}, Late: late}
		for _, v := range variables {
			d.Ops = append(d.Ops, Operation{Variable: v, Op: []byte("op")})
		}
		return d
	}

	var sum xxh3.Hasher
	for i, entry := range [][]byte{
		EncodeEntry(Register{}), EncodeEntry(transaction(1, false, x)), Exactly(EncodeEntry(transaction(2, true, x, y, x))),
		EncodeEntry(Erase{Grain: x, Variable: true}), EncodeEntry(transaction(3, true, x)), EncodeEntry(Logged{"a", 3}, transaction(4, true, y)),
		{formatV6, 0x8a, 1, 0}, EncodeEntry(Erase{Reasons: true}), EncodeEntry(Conclude{transaction(5, true, y), []int{1}, Sum{1}, true, false}),
	} {
		fmt.Fprint(&sum, l.Apply(uint64(i+1), entry), l.Hash())
		l.Drain(func(d Delta) { fmt.Fprint(&sum, d) })
		s := l.Snapshot()
		require.NoError(t, s.Write(&sum))
		s.Detach()
		require.NoError(t, s.Write(&sum))

		s.Release()
	}

	require.Equal(t, "d6f1dce15c5bb5c9", fmt.Sprintf("%x", sum.Sum64()))
}
