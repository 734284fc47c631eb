package follow

import (
	"testing"

	"github.com/stretchr/testify/require"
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
	require.Len(t, w.net.of, 1)
	require.Equal(t, []Change{{[]int{100*maxQueue - 1}, []int{}, false}}, w.Take())
	all.Tell([]int{5}, nil, false)
	require.Equal(t, []Change{{[]int{5}, nil, false}}, w.Take(), "told one by one again")
	w.Stop()
	all.Tell([]int{6}, nil, false)
	require.Empty(t, w.Take())
}
