package variable_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A handle never sends such a draft, but a replica cannot rely on that.
func TestOnlyAnExactEffectRefusesAnOverflowInAFirstPart(t *testing.T) {
	t.Parallel()
	counters := crdt.CodecOf(crdt.DecodeGCounter)
	v := variable.Of[*crdt.LexPair[*crdt.GCounter, *crdt.GCounter]]("test.of")
	lattice := variable.OfKind(v, crdt.LexPairCodec(counters, counters)).Variable().Lattice
	state := crdt.NewGCounter()
	as := crdt.NewDraft().Actor
	first := state.Add(as, 1)
	first.Join(state.Add(as, math.MaxUint64))
	draft := crdt.NewLexPair(first, crdt.NewGCounter()).Append(nil, counters, counters)

	_, _, err := lattice.(wire.ExactLattice).EffectExactly(1, nil, draft, nil, nil)
	require.ErrorIs(t, err, wire.ErrTooLarge)

	delta, _, err := lattice.Effect(1, nil, draft)
	require.NoError(t, err, "a log entry of format 5 keeps its result")
	require.NotEmpty(t, delta)
}
