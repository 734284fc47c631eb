package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestStateThatCannotBeReadTakesItsRowAway(t *testing.T) {
	t.Parallel()
	feed := &rows{held: map[string]string{}, of: &wire.Index{Row: func(_ string, state []byte) ([]byte, error) {
		if string(state) == "of another build" {
			return nil, wire.ErrDecode
		}
		return state, nil
	}}}
	s := twoInputs(t)
	s.source = feed
	require.Equal(t, batchOf(flow.Weighted[string]{Elem: "open", Weight: 1}), s.join("a", []byte("open")))
	require.Equal(t, batchOf(flow.Weighted[string]{Elem: "open", Weight: -1}), s.join("a", []byte("of another build")))
	require.Empty(t, s.elements(t))
	require.Zero(t, feed.Hash())
}
