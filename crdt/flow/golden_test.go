package flow_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/crdt/flow"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	pairs := flow.PairCodec(textCodec, numberCodec)
	decodetest.Golden(t, "Pair", pairs.Append, pairs.Decode)
	decodetest.Golden(t, "Batch", func(all []flow.Weighted[string]) []byte { return flow.AppendBatch(nil, all, textCodec) },
		func(b []byte) ([]flow.Weighted[string], error) { return flow.DecodeBatch(b, textCodec) })

	g, err := flow.Compile([]flow.Bound{flow.Bind(flow.Input[int64]("in"), numberCodec, 1)})
	require.NoError(t, err)
	written, _ := g.NewNetwork()
	require.NoError(t, written.Push("in", 1, change(numberCodec, 2, 7)))
	decodetest.Golden(t, "Network", written.AppendState, func(b []byte) ([][]byte, error) {
		read, _ := g.NewNetwork()
		err := read.Restore(b)
		return slices.Collect(read.Node("in").Operator().Snapshot(0)), err
	})
}
