package device

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	vars "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestADeviceThatReturnsReceivesOnlyWhatChanged(t *testing.T) {
	t.Parallel()
	kind := vars.MapKind(vars.Map[int, int]("map"), ints, ints)
	id := wire.NewID("map", "")
	state := crdt.NewRegisterMap(ints, ints)
	changed := crdt.NewRegisterMap(ints, ints)
	for k := range 10_000 {
		state.Set(1, 1, k, k)
	}
	before := state.Append(nil, ints, ints)
	for k := range 100 {
		changed.Join(state.Set(2, 1, 99*k, 0))
	}
	replica := kind.Variable().Lattice.New()
	must(replica.Join(state.Append(nil, ints, ints)))

	m := New(Config{Kinds: map[string]wire.Kind{"map": kind}, Now: func() int64 { return 1 }, Random: rand.Uint64, Keep: time.Hour})
	m.Start()
	require.NoError(t, m.Hold(id))
	connect := func() *Fetch {
		require.NoError(t, m.Connect(Welcome{Cluster: "c", Now: 1}))
		return m.Take().Sends[0].Message.Fetch
	}
	require.NoError(t, m.Receive(Silo, Message{Deltas: []commit.Delta{{Variable: id, Bytes: before}}, Fetched: &Fetched{Number: connect().Number}}))
	m.Disconnect()

	received := crdt.NewRegisterMap(ints, ints)
	for _, chunk := range slices.Collect(must(replica.Pieces(connect().Wants[0].Digest, batchBytes))) {
		received.Join(must(crdt.DecodeRegisterMap(chunk, ints, ints)))
	}
	require.Equal(t, changed.Size(), received.Size())
	require.Equal(t, changed.Append(nil, ints, ints), received.Append(nil, ints, ints))
}
