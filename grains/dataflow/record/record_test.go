package record

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const run = "0123456789abcdef"

func deltaOf(t testing.TB, entries ...string) []byte {
	delta, _, err := Kind().Variable().Lattice.Effect(crdt.Actor(1), nil, crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: entries}, codec))
	require.NoError(t, err)
	return delta
}

func TestStoredBytes(t *testing.T) {
	t.Parallel()

	require.Equal(t, "dataflow.outputs", Kind().Name())
	require.Equal(t, "rank\x00u", Key("rank", "u"))
	require.Equal(t, "+~\x04recs\x01ux", Written+Doubtful+Output(wire.NewID("recs", "u"), "x"))

	process, of, ok := Split("rank\x00u\x00v")
	require.Equal(t, []any{"rank", "u\x00v", true}, []any{process, of, ok})
	_, _, ok = Split("rank")
	require.False(t, ok)
}

func TestVariablesOfADelta(t *testing.T) {
	t.Parallel()

	recs := wire.NewID("recs", "u")
	chart := wire.NewID("chart", "")
	all, err := Variables(deltaOf(t, Written+run+Output(recs, "x"), Written+run+Output(recs, "y"), Doubtful+run+Output(chart, "")))
	require.NoError(t, err)
	require.ElementsMatch(t, []wire.ID{recs, chart}, all)

	for _, bad := range [][]byte{{0xff}, deltaOf(t, "short"), deltaOf(t, Written+run+"\x04recs\x09u")} {
		_, err = Variables(bad)
		require.ErrorIs(t, err, wire.ErrDecode)
	}
}

func FuzzVariables(f *testing.F) {
	f.Add(deltaOf(f, Written+run+Output(wire.NewID("recs", "u"), "x")))
	f.Fuzz(func(t *testing.T, delta []byte) {
		if _, err := Variables(delta); err != nil {
			require.ErrorIs(t, err, wire.ErrDecode)
		}
	})
}
