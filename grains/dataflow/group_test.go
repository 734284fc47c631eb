package dataflow_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAGroupDecodesOnlyItsOwnRecords(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		type entry = flow.Entry[int64, []byte]
		var decoded atomic.Int64
		counting := wire.Codec[[]byte]{
			Append: func(b, v []byte) []byte { return append(b, v...) },
			Decode: func(b []byte) ([]byte, error) {
				decoded.Add(1)
				return slices.Clone(b), nil
			},
		}

		view := flow.Map("records", flow.From(Basket), func(n int64) entry { return entry{Key: n, Value: []byte{byte(n)}} })
		c := graintest.Start(t, 1, []wire.Kind{variable.SetKind(Basket, intCodec), wire.NewNode(view, flow.EntryCodec(intCodec, counting), 1)})
		ctx := t.Context()
		require.NoError(t, Basket.On(c).Add(ctx, 0, 1, 2, 3))
		time.Sleep(time.Second)
		require.Equal(t, 4, must(dataflow.On(c.Silo(0), view).Len(ctx)))

		for key := range int64(4) {
			decoded.Store(0)
			require.Equal(t, [][]byte{{byte(key)}}, slices.Collect(must(dataflow.In(c.Silo(0), view, key).All(ctx))))
			require.EqualValues(t, 1, decoded.Load())
		}
	})
}
