package variable_test

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

func TestAMoveCarriesARemovalWhateverItsFunctionReturns(t *testing.T) {
	t.Parallel()

	type entry = flow.Entry[string, int64]
	source := newNode(1)
	target := newNode(2)
	calls := int64(0)
	from := prices.On(source.place())
	to := prices.On(target.place())
	converter, err := variable.NewCarrier(source.place(), from, to, func(e entry) entry {
		calls++
		return entry{Key: e.Key, Value: e.Value + calls}
	})
	require.NoError(t, err)

	carry := func(err error) map[string]int64 {
		require.NoError(t, err)
		write, err := converter.Take(source.made[len(source.made)-1].delta, int64(len(source.made)))
		require.NoError(t, err)
		require.NoError(t, write(t.Context()))
		all, err := to.All(t.Context())
		require.NoError(t, err)

		return maps.Collect(all)
	}
	require.Equal(t, map[string]int64{"tea": 101}, carry(from.Set(t.Context(), "tea", 100)))
	require.Contains(t, carry(from.Set(t.Context(), "tea", 200)), "tea")
	require.Empty(t, carry(from.Remove(t.Context(), "tea")))
}
