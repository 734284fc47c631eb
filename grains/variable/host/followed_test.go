package host

import (
	"testing"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/stretchr/testify/require"
)

// A process runs because its silo's copy has changed. If it read an older state elsewhere, nothing would run it again.
func TestAProcessReadsWhatWokeIt(t *testing.T) {
	t.Parallel()
	t.Run("founded", func(t *testing.T) { readsWhatWokeIt(t, 0) })
	t.Run("restored", func(t *testing.T) { readsWhatWokeIt(t, 1) })
}

func readsWhatWokeIt(t *testing.T, firstView uint64) {
	w := newWorld(t, 3, 1)
	w.firstView = firstView
	hosts := w.startAll()
	id := wire.NewID(bags.Name, "k")
	replicas := w.views.Current().Replicas(id, 2)
	first, second := w.index(replicas[0].ID), w.index(replicas[1].ID)
	follower := hosts[3-first-second]
	require.NoError(t, follower.Follow(bags.Name))
	w.synced()
	w.mu.Lock()
	w.drop = 1
	w.mu.Unlock()
	require.NoError(t, hosts[second].Mutate(t.Context(), id, add("x")))
	require.NoError(t, hosts[second].exchange.give(t.Context(), follower.cfg.Self, hosts[second].table.get(id)))

	for _, followed := range []bool{false, true} {
		ctx, shown := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Followed = followed }), false
		require.NoError(t, follower.Read(ctx, id, func(o wire.Object) { shown = !o.Empty() }))
		require.Equal(t, followed, shown)
	}
	// With a level, the follower's own copy cannot stand in for a replica that refuses.
	ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Followed, c.Level = true, wire.Majority })
	require.NoError(t, follower.Read(ctx, id, func(o wire.Object) { require.False(t, o.Empty()) }))
}
