package follow

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestSlowWatcherIsBounded(t *testing.T) {
	t.Parallel()

	var all Watchers
	w := all.Add()
	all.Tell([]int{-1}, nil, false)

	for i := range 100 * maxQueue {
		all.Tell([]int{i}, []int{i - 1}, i == 7)
	}

	require.Empty(t, w.queue)
	require.Len(t, w.changeSum.elements, 1)
	require.Equal(t, []Change{{[]int{100*maxQueue - 1}, []int{}, false}}, w.Take())

	all.Tell([]int{5}, nil, false)
	require.Equal(t, []Change{{[]int{5}, nil, false}}, w.Take(), "told one by one again")
	w.Stop()
	all.Tell([]int{6}, nil, false)
	require.Empty(t, w.Take())
}

func TestSlowWatcherOfSlices(t *testing.T) {
	t.Parallel()

	all := Watchers{Of: wire.BindNode(flow.Input[[]byte]("n"), wire.BytesCodec[[]byte](), 0)}
	w := all.Add()

	for i := range 2 * maxQueue {
		all.Tell([][]byte{{byte(i%2 + 1)}}, [][]byte{{byte(2 - i%2)}}, false)
	}

	all.Tell([][]byte{{7}}, nil, false)
	require.Equal(t, []Change{{[][]byte{{7}}, [][]byte{}, false}}, w.Take())
}
