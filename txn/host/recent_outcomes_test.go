package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestTheLastEndingsAreRemembered(t *testing.T) {
	t.Parallel()

	var e recentOutcomes
	nth := func(n int) commit.Attempt { return commit.Attempt{ID: commit.ID{Client: 1, Seq: uint64(n)}, N: 1} }
	for n := range maxRecentOutcomes + 10 {
		e.put(nth(n), link.NoticeCommitted)
	}

	e.put(nth(100), link.NoticeLost)
	for n, want := range map[int]link.NoticeKind{10: 0, 11: link.NoticeCommitted, 100: link.NoticeLost, maxRecentOutcomes + 9: link.NoticeCommitted} {
		kind, ok := e.get(nth(n))
		require.Equal(t, want, kind, n)
		require.Equal(t, want != 0, ok, n)
	}
}
