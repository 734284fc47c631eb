package host

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestStateThatCannotBeReadTakesItsRowAway(t *testing.T) {
	t.Parallel()

	feed := &indexFeed{rows: map[string]string{}, index: &wire.Index{Row: func(_ string, state []byte) ([]byte, error) {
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

// scanned is states that are only scanned.
type scanned struct {
	Indexes
	scan func(each func(string, []byte))
}

func (s scanned) Snapshot(_ context.Context, _ *wire.Index, each func(string, []byte)) error {
	s.scan(each)
	return nil
}

func TestAScanDropsDeletedStatesAndKeepsUpWithWrites(t *testing.T) {
	t.Parallel()

	feed := &indexFeed{rows: map[string]string{}, index: &wire.Index{Row: func(_ string, state []byte) ([]byte, error) {
		if len(state) < 3 {
			return nil, wire.ErrDecode
		}
		return state[:3], nil
	}}}

	s := twoInputs(t)
	q := &changeQueue{wake: make(chan struct{}, 1)}
	s.source = feed
	s.join("deleted", []byte("old"))
	s.join("unreadable and deleted", []byte("?"))

	from := indexOrigin{scanned{scan: func(each func(string, []byte)) {
		for n := range 3 {
			q.put("2", append([]byte("new"), make([]byte, maxQueuedBytes/2)...))
			each(fmt.Sprint(n), []byte("old"))
		}
		each("2", []byte("old"))
	}}, feed, &s.unreadable}
	require.NoError(t, from.all(t.Context(), q, func(key string, state []byte) { s.join(key, state) }))
	require.Equal(t, map[string]string{"0": "old", "1": "old", "2": "new"}, feed.rows)
	require.Empty(t, s.unreadable.keys)
	require.False(t, q.overflowed)
}
