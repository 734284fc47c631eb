package ledgers

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func newFSM(t *testing.T, apply func(uint64, []variablehost.Delta) error) *FSM {
	return &FSM{
		ledger: commit.NewLedger(commit.Config{
			Silos:  []string{"a", "b"},
			Effect: func(_ wire.ID, own, op []byte) (delta, newOwn []byte, err error) { return op, own, nil },
		}),
		apply: apply, onApplied: func(uint64) {}, fail: func(err error) { t.Error(err) },
	}
}

func taken(uint64, []variablehost.Delta) error { return nil }

// txEntry returns the entry of a transaction that changes a variable and a state.
func txEntry(client, seq uint64) []byte {
	key := commit.StateKey{Grain: wire.NewID("k", "x"), State: 1}
	return commit.EncodeEntry(commit.Register{}, commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: client, Seq: seq}, N: 1},
		Reads:   []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: []byte("v")}},
		Ops: []commit.Operation{{Variable: wire.NewID("v", "y"), Op: []byte("op")}},
	})
}

// A snapshot takes the place of all that was there before it, and brings what the replicas may lack.
func TestRestoreReplaces(t *testing.T) {
	t.Parallel()

	from := newFSM(t, taken)
	from.Apply(1, txEntry(1, 1))
	b := saved(t, from)
	var brought int
	to := newFSM(t, func(_ uint64, ds []variablehost.Delta) error {
		brought += len(ds)
		return nil
	})

	to.Apply(1, commit.EncodeEntry(commit.Register{}, commit.Register{}))
	require.NoError(t, to.Restore(bytes.NewReader(b)))
	require.Equal(t, from.ledger.Hash(), to.ledger.Hash())
	require.Equal(t, 1, brought)
	require.Equal(t, from.Apply(3, txEntry(2, 1)), to.Apply(3, txEntry(2, 1)))
	require.Equal(t, from.ledger.Hash(), to.ledger.Hash())

	for cut := range len(b) - 1 {
		require.Error(t, newFSM(t, taken).Restore(bytes.NewReader(b[:cut])), "torn at %d", cut)
	}
}

func saved(t *testing.T, f consensus.FSM) []byte {
	capture, err := f.Snapshot()
	require.NoError(t, err)
	defer capture.Release()

	var b bytes.Buffer
	require.NoError(t, capture.Write(&b))
	return b.Bytes()
}

// Bytes that are not a valid entry change nothing, on any silo.
func TestHostileEntries(t *testing.T) {
	t.Parallel()

	f := newFSM(t, taken)
	hash := f.ledger.Hash()

	for i, entry := range [][]byte{nil, {}, {0}, {1, 0xff}, {2, 9}} {
		f.Apply(uint64(i+1), entry)
	}

	require.NotEqual(t, hash, f.ledger.Hash(), "that there was one is part of its history")
}

// A transaction's changes count as logged on this silo only once the local replicas have them.
func TestDrainedIsWhatReplicasHave(t *testing.T) {
	t.Parallel()

	var f *FSM
	f = newFSM(t, func(uint64, []variablehost.Delta) error {
		require.EqualValues(t, 5, f.ledger.Pos())
		require.Zero(t, f.drained.Load(), "on its way is not logged")
		return nil
	})

	f.Apply(5, txEntry(1, 1))
	require.EqualValues(t, 5, f.drained.Load())
}
