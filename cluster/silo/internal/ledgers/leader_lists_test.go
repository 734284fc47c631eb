package ledgers

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestAPageOfManyListsFitsAMessage(t *testing.T) {
	t.Parallel()

	marks := func(value []byte) []commit.Mark { return []commit.Mark{{List: string(value), Brief: string(value)}} }
	l := commit.NewLedger(commit.Config{Lister: commit.Lister{Of: func(commit.StateKey) func([]byte) []commit.Mark { return marks }}})
	l.Apply(1, commit.EncodeEntry(commit.Register{}))

	q := commit.ListQuery{Kind: "k", State: 1, Size: 50}
	for i := range 100 {
		key := commit.StateKey{Grain: wire.NewID("k", fmt.Sprint(i)), State: 1}
		q.Lists = append(q.Lists, fmt.Sprintf("%100d", i))
		l.Apply(l.Pos()+1, commit.EncodeEntry(commit.Decision{
			Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: l.Pos()}, N: 1},
			Reads:   []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: []byte(q.Lists[i])}},
		}))
	}

	ask := func(room int) *link.LeaderReply {
		return (&Leaders{LeadersConfig: LeadersConfig{MaxMessage: room}}).list(&Replica{Ledger: l}, q.Append(nil))
	}
	for room, states := range map[int]int{12_000: 1, 1 << 20: 50} {
		page, err := commit.DecodeListPage(ask(room).Result)
		require.NoError(t, err)
		require.Len(t, page.States, states)
		require.Equal(t, "0", page.States[0].Key)
		require.True(t, page.More)
	}

	require.Equal(t, link.LeaderTooLarge, ask(10_000).Status)
}
