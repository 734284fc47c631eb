package membership

import (
	"bytes"
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

func newViews(t *testing.T) viewFSM {
	node, err := actor.Start(actor.Config{Network: &actor.Network{}, Addr: "a:1", Silo: true, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = node.Stop(context.Background()) })
	m, err := New(Config{
		Member: view.Member{Run: view.Run{ID: "a", Incarnation: 7}, Addr: "a:1", Kinds: []string{"k"}},
		Now:    func() time.Duration { return time.Second }, Views: &view.Holder{}, Node: node, Log: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)

	return viewFSM{m}
}

func up(id view.SiloID, incarnation uint64) []byte {
	run := view.Run{ID: id, Incarnation: incarnation}
	join, err := view.NewJoin(view.Member{Run: run, Addr: string(id) + ":1", Kinds: []string{"k"}})
	if err != nil {
		panic(err)
	}

	return view.EncodeCommands(join, view.Ready{Run: run}, view.Renew{Renewals: []view.Renewal{{Run: run, Mark: 1}}})
}

func TestRestoreViews(t *testing.T) {
	t.Parallel()

	from, to := newViews(t), newViews(t)
	from.Apply(1, up("a", 7))
	to.Apply(1, up("b", 3))
	b := saved(t, from)
	require.NoError(t, to.Restore(bytes.NewReader(b)))
	require.Equal(t, b, saved(t, to))
	require.True(t, to.membership.Standing().Leased(2*time.Second), "a renewal that came with the snapshot counts")

	for cut := range len(b) {
		require.Error(t, newViews(t).Restore(bytes.NewReader(b[:cut])), "torn at %d", cut)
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
func TestHostileEntriesOfViews(t *testing.T) {
	t.Parallel()

	v := newViews(t)
	for i, entry := range [][]byte{nil, {}, {0}, {1, 0xff}, {2, 9}} {
		v.Apply(uint64(i+1), entry)
	}

	require.Zero(t, v.membership.views.Current().Number)
	require.Empty(t, v.membership.views.Current().Members)
}

func TestACrashDiffersFromAGracefulShutdown(t *testing.T) {
	t.Parallel()
	v := newViews(t)
	run := view.Run{ID: "b", Incarnation: 1}
	v.Apply(1, up("b", 1))
	require.False(t, v.membership.Crashed("b"))
	v.Apply(2, view.EncodeCommands(view.Leave{Run: run}))
	v.Apply(3, view.EncodeCommands(view.Remove{Run: run, Mark: 1}))
	v.Apply(4, up("c", 1))
	left, _ := v.membership.views.Current().Member("b")
	require.Equal(t, view.Dead, left.State)
	require.False(t, v.membership.Crashed("b"))

	v.Apply(5, up("b", 2))
	v.Apply(6, view.EncodeCommands(view.Remove{Run: view.Run{ID: "b", Incarnation: 2}, Mark: 1}))
	require.True(t, v.membership.Crashed("b"))
	require.False(t, v.membership.Crashed("unknown"))
}
