package silo

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A follower reads small pages while two states change together. Whenever nothing more follows, it has what the feed has.
func TestAFeedOfALedgerIsReadInPages(t *testing.T) {
	t.Parallel()
	f, want, got := &feed{id: 1, newest: map[string]uint64{}}, map[string]string{}, map[string]string{}
	write := func(n int) {
		var writes []commit.Write
		for _, key := range []string{fmt.Sprint(n % 20), fmt.Sprint((n + 7) % 20)} {
			want[key] = fmt.Sprint(n)
			writes = append(writes, commit.Write{Key: commit.StateKey{Grain: wire.NewID("k", key)}, Value: []byte(want[key])})
		}
		f.written(writes, func(commit.Write) bool { return true })
	}
	for n := range 100 {
		write(n)
	}
	require.LessOrEqual(t, len(f.log), 40, "old values are dropped")
	at, ends := link.Cursor{Feed: 2, Seq: 1000}, 0 // of another leader
	for n := 100; n < 150; n++ {
		write(n)
		page, _ := f.page(at, 3*(changeOverhead+5))
		reply, err := link.DecodeLeaderReply(page.Append(nil))
		require.NoError(t, err)
		require.LessOrEqual(t, len(reply.Changes), 3)
		for _, c := range reply.Changes {
			got[c.Key] = string(c.Value)
		}
		if at = reply.Next; !reply.More {
			require.Equal(t, want, got)
			ends++
		}
	}
	require.True(t, 0 < ends && ends < 50, "%d of 50 pages were the last", ends)
	_, changed := f.page(at, 100)
	f.written(nil, nil)
	<-changed
	page, _ := f.page(at, 100)
	require.Equal(t, link.LeaderRefused, page.Status, "the ledger was restored")
}
