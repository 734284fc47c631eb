package link

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var appendUint, appendText = wire.AppendUint[uint64], wire.AppendString[string]

func TestMessagesInPlaceHaveTheSameBytes(t *testing.T) {
	t.Parallel()
	for _, size := range []int{0, 1, 125, 126, 127, 128, 129, 16380, 16381, 16383, 16384, 1 << 21} {
		inner := bytes.Repeat([]byte{1, 2, 3}, size)[:size]
		want := appendBytes(appendBytes([]byte("before"), 3, nil), 11, appendBytes(nil, 2, inner))
		require.Equal(t, want, (&LeaderReply{Changes: []Change{{Value: inner}}}).Append([]byte("before")), size)
	}
}

// There are more names than cells, and the memory of messages is used again.
func TestNamesAreNotMixedUp(t *testing.T) {
	t.Parallel()

	var b []byte
	var got, want []wire.ID
	for i := range 4 * len(internedNames) {
		want = append(want, wire.NewID(fmt.Sprint("kind", i%(2*len(internedNames))), "key"))
		b = putID(b[:0], &want[i])
		got = append(got, wire.ID{})
		require.NoError(t, consumeID(b, &got[i], ""))
	}

	require.Equal(t, want, got)
}

func TestMessagesOfABlockAllocateOnce(t *testing.T) { // not in parallel: it counts allocations
	item := wire.NewID("shop.Item", "17")
	wallet := wire.NewID("shop.Wallet", "912")
	attempt := commit.Attempt{ID: commit.ID{Client: 1 << 20, Seq: 1 << 30}, N: 1}
	req := CallRequest{To: item, Method: 3, Args: []byte{1}, Chain: []Link{{Grain: wallet, Call: 1 << 30, InBlock: true}},
		Coordinator: "10.0.0.1:7000", By: view.Grant{Kind: wallet.Kind(), Slot: 4000, Token: 9}}
	req.Block.Attempt, req.Block.Timestamp.Time = attempt, 1<<60

	reply := CallReply{Status: StatusOK, Result: []byte{1}, Record: []commit.Record{{
		Participant: commit.Participant{Node: "10.0.0.2:7000", Grain: item, Activation: 1 << 30},
		Reads:       []commit.Read{{Key: commit.StateKey{Grain: item, State: 1}, Version: attempt}},
		Writes:      []commit.Write{{Key: commit.StateKey{Grain: wallet, State: 1}, Value: make([]byte, 200)}},
	}}}

	sizeHint := make([]byte, 0, max(req.sizeHint(), reply.sizeHint()))
	require.Zero(t, testing.AllocsPerRun(10, func() {
		req.Append(sizeHint)
		reply.Append(sizeHint)
	}))

	require.LessOrEqual(t, len(req.Append(nil)), req.sizeHint())
	require.LessOrEqual(t, len(reply.Append(nil)), reply.sizeHint())

	sameReq, err := DecodeCallRequest(req.Append(nil))
	require.NoError(t, err)
	require.Equal(t, req, *sameReq)

	sameReply, err := DecodeCallReply(reply.Append(nil))
	require.NoError(t, err)
	require.Equal(t, reply, sameReply)
}
