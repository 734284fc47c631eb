package link

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A transaction's changes to variables keep their order across the silos that it visits, and each silo sees the earlier changes.
func TestChangesOfABlockKeepTheirOrder(t *testing.T) {
	t.Parallel()
	v := wire.NewID("v", "x")
	op := func(s string) commit.Operation { return commit.Operation{Variable: v, Op: []byte(s), At: 7} }
	tx := commit.NewBlock(commit.ID{Client: 1, Seq: 1}, commit.Timestamp{})
	root := RootBranch(tx, "coordinator:1", new(sync.Mutex))
	require.NoError(t, root.Operate(root.Changed(op("first"))))

	var req CallRequest
	req.Block, req.Coordinator = root.Holder, root.Coordinator
	passed := root.changesToSend()
	req.Changes = passed.ops
	req.Changed = passed.lastOrder
	there, err := DecodeCallRequest(req.Append(nil))
	require.NoError(t, err)
	callee := NewBranch(there.Block, there.Coordinator)
	callee.Learn(there.Changes, there.Changed)
	require.Equal(t, [][]byte{[]byte("first")}, callee.Changes(v))
	callee.Read(v, 5)
	second := callee.Changed(op("second"))
	require.EqualValues(t, 5, second.At, "it may have been made of what was read")
	callee.Merge(commit.Record{Participant: commit.Participant{Grain: wire.NewID("g", "1"), Activation: 1}, Revision: 1, Ops: []commit.Operation{second}})

	reply, err := DecodeCallReply((&CallReply{Status: StatusOK, Record: callee.Records()}).Append(nil))
	require.NoError(t, err)
	root.Merge(reply.Record...)
	root.Merge(reply.Record...)
	require.Equal(t, [][]byte{[]byte("first"), []byte("second")}, root.Changes(v))
	require.NoError(t, root.Operate(root.Changed(op("third"))))
	d, err := tx.Submit(nil, false)
	require.NoError(t, err)
	var order []string
	for _, o := range d.Ops {
		order = append(order, string(o.Op))
	}
	require.Equal(t, []string{"first", "second", "third"}, order)
}
