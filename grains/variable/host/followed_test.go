package host

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func asProcess(t *testing.T) context.Context {
	return wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Followed = true })
}

// A follower's copy may lack a write at All, which a read at One must show.
func TestOnlyAProcessReadsTheCopyOfAFollowerThatIsCutOff(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID(bags.Name, "k")
		replicas := w.views.Current().Replicas(id, 2)
		replica := w.index(replicas[0].ID)
		follower := 3 - replica - w.index(replicas[1].ID)
		written := bags.At(w.on(replica), "k")
		read := bags.At(w.on(follower), "k")
		require.NoError(t, w.host(follower).Follow(bags.Name))
		require.NoError(t, written.Add(t.Context(), "early"))

		w.synced()
		w.partition(follower)
		require.NoError(t, written.Add(declare.WithLevel(t.Context(), wire.All), "late"))

		_, err := read.Contains(t.Context(), "late")
		requireNotExecuted(t, err)
		n, err := read.Len(asProcess(t))
		require.NoError(t, err)
		require.Equal(t, 1, n)
	})
}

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
	first := w.index(replicas[0].ID)
	second := w.index(replicas[1].ID)
	follower := hosts[3-first-second]
	require.NoError(t, follower.Follow(bags.Name))

	w.synced()
	w.mu.Lock()
	w.drop = 1
	w.mu.Unlock()

	require.NoError(t, hosts[second].Mutate(t.Context(), id, add("x")))
	require.NoError(t, hosts[second].exchange.sendMissing(t.Context(), follower.cfg.Self, hosts[second].table.get(id)))

	for _, followed := range []bool{false, true} {
		ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Followed = followed })
		shown := false
		require.NoError(t, follower.Read(ctx, id, func(o wire.Object) { shown = !o.Empty() }))
		require.Equal(t, followed, shown)
	}

	// With a level, the follower's own copy cannot stand in for a replica that refuses.
	ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) {
		c.Followed = true
		c.Level = wire.Majority
	})
	require.NoError(t, follower.Read(ctx, id, func(o wire.Object) { require.False(t, o.Empty()) }))
}
