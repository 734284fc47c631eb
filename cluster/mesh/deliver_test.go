package mesh_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

var onlyAds = wants(mesh.Variable(Ads))

func fixedLinks() mesh.Config {
	return mesh.Config{Grains: app(), Overlay: overlay.Config{Membership: overlay.Static}}
}

func TestWritesOutliveARestartWithANarrowerInterest(t *testing.T) {
	simulate(t, fixedLinks(), func(ctx context.Context, t *testing.T, w *world) {
		w.changes[2] = onlyAds
		w.Add(w.Add(w.Add()))

		for round := range uint64(2) { // the first delivery must not count for the second
			w.restart(3, nil)
			require.NoError(t, Shown.At(w.Node(3), "wine").Add(ctx, 1))
			w.restart(3, onlyAds)
			w.settle()
			counts(t, w.Node(1), "wine", round+1)
			w.restart(3, onlyAds)
			s := w.Node(3).Status()
			require.Equal(t, []int{0, 1}, []int{s.Undelivered, s.Dormant})
		}
	})
}

func TestWritesWaitInMemoryForANodeThatWantsThem(t *testing.T) {
	simulate(t, fixedLinks(), func(ctx context.Context, t *testing.T, w *world) {
		w.Disks, w.changes[1] = false, onlyAds
		n := w.Node(w.Add(w.Add()))
		var large []string // several chunks
		for i := range 8 {
			large = append(large, fmt.Sprint(i, strings.Repeat("x", 100_000)))
		}
		require.NoError(t, Favorites.At(n, "al").Add(ctx, large...))
		require.NoError(t, Shown.At(n, "wine").Add(ctx, 1))
		require.NoError(t, n.SetInterest(ctx, mesh.Variable(Ads)))
		w.settle()
		before := n.Status()
		w.settle()
		require.Equal(t, 2, before.Undelivered)
		require.Equal(t, before.Sent, n.Status().Sent, "waiting is silent")

		require.NoError(t, n.SetInterest(ctx, mesh.Family(Shown)))
		counts(t, n, "wine", 1)
		late := w.Node(w.Add(1))
		w.settle()
		shows(t, Favorites.At(late, "al"), large...)
		require.Zero(t, n.Status().Undelivered)

		require.NoError(t, n.SetInterest(ctx))
		w.settle()
		before = n.Status()
		require.NoError(t, n.SetInterest(ctx, mesh.Variable(Ads)))
		w.settle()
		require.Zero(t, n.Status().Undelivered)
		require.Less(t, n.Status().Sent-before.Sent, int64(1000), "what has spread is not sent again")
	})
}

func TestOnlyWhatIsStoredCountsAsDelivered(t *testing.T) {
	simulate(t, fixedLinks(), func(ctx context.Context, t *testing.T, w *world) {
		w.Add(w.Add())
		w.Disk(1).Limit(1)
		require.NoError(t, Shown.At(w.Node(2), "wine").Add(ctx, 1))
		w.restart(2, onlyAds)
		n := w.Node(2)
		synced := make(chan error, 1)
		go func() { synced <- n.Sync(ctx) }()
		w.settle()
		require.Equal(t, 1, n.Status().Undelivered)
		require.Empty(t, synced)

		w.restart(1, func(c *mesh.Config) { c.Store = store.NewMemory() })
		w.settle()
		w.settle()
		counts(t, w.Node(1), "wine", 1)
		require.NoError(t, <-synced)
	})
}

func TestAForwarderKeepsTheOnlyCopy(t *testing.T) {
	for name, meanwhile := range map[string]func(*testing.T, *world){
		"it waits": func(_ *testing.T, w *world) { w.settle() },
		"it crashes later": func(_ *testing.T, w *world) {
			w.settle()
			w.settle()
			w.restart(2, onlyAds)
		},
		"it is closed at once": func(t *testing.T, w *world) {
			require.NoError(t, w.Node(2).Close())
			w.restart(2, onlyAds)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, fixedLinks(), func(ctx context.Context, t *testing.T, w *world) {
				w.changes[2], w.changes[4] = onlyAds, onlyAds
				w.Add(w.Add(w.Add()))
				w.Add(2) // so that the forwarder is never alone
				w.settle()
				w.sim.Crash(1)
				require.NoError(t, Shown.At(w.Node(3), "wine").Add(ctx, 1))

				w.sim.RunFor(time.Second)
				w.sim.Crash(3) // permanently
				meanwhile(t, w)
				require.Equal(t, 1, w.Node(2).Status().Undelivered)

				w.sim.Restart(1)
				w.settle()
				counts(t, w.Node(1), "wine", 1)
				require.Zero(t, w.Node(2).Status().Undelivered)
			})
		})
	}
}

// drain gives Drain half a minute.
func (w *world) drain(ctx context.Context, n *mesh.Node) error {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() { result <- n.Drain(ctx) }()
	w.settle()
	cancel()

	return <-result
}

func TestDrainSucceedsOnlyWhenOthersHaveEverything(t *testing.T) {
	simulate(t, fixedLinks(), func(ctx context.Context, t *testing.T, w *world) {
		w.changes[1] = onlyAds
		n := w.Node(w.Add(w.Add()))
		require.NoError(t, Ads.On(n).Add(ctx, "beer"))
		require.NoError(t, Shown.At(n, "wine").Add(ctx, 1))
		err := w.drain(ctx, n)
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorContains(t, err, "shown/wine (1 in all)")
		require.ErrorIs(t, Shown.At(n, "wine").Add(ctx, 1), mesh.ErrNoInterest)

		interrupted := make(chan error, 1)
		go func() { interrupted <- n.Drain(ctx) }()
		w.settle()
		require.NoError(t, n.SetInterest(ctx))
		w.settle()
		require.ErrorContains(t, <-interrupted, "interrupted")
		require.NoError(t, Shown.At(n, "wine").Add(ctx, 1))

		w.restart(2, func(c *mesh.Config) { c.Grains = []grains.Kind{variable.SetKind(Ads, text)} })
		require.ErrorContains(t, w.drain(ctx, w.Node(2)), "lacks the stored variable shown/wine")

		w.restart(2, nil)
		receiver := w.Add(1)
		require.NoError(t, w.drain(ctx, w.Node(2)))
		w.sim.Crash(2)
		w.restart(receiver, nil)
		counts(t, w.Node(receiver), "wine", 2)
	})
}

// gated is a store whose writes call a function first, if one waits.
type gated struct {
	*store.Memory
	first chan func()
}

func (g gated) Write(ctx context.Context, batch []store.Record, durable bool) error {
	select {
	case f := <-g.first:
		f()
	default:
	}

	return g.Memory.Write(ctx, batch, durable)
}

func TestSetInterestAndPruneEndWithTheirContexts(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(*mesh.Node, context.Context) error{
		"SetInterest": func(n *mesh.Node, ctx context.Context) error { return n.SetInterest(ctx) },
		"Prune":       (*mesh.Node).Prune,
	} {
		c := local()
		disk := gated{store.NewMemory(), make(chan func(), 1)}
		c.Store = disk
		n := open(t, c)
		require.NoError(t, Shown.At(n, "wine").Add(t.Context(), 1))
		require.NoError(t, n.SetInterest(t.Context(), mesh.Variable(Ads)))

		ctx, cancel := context.WithCancel(t.Context())
		repaired := make(chan struct{})
		disk.first <- func() {
			cancel()
			<-repaired
		}

		require.ErrorIs(t, call(n, ctx), context.Canceled, name)
		close(repaired)
		require.NoError(t, call(n, t.Context()), name)
		require.Zero(t, n.Status().Dormant, name)
	}
}

func TestCloseSaysIfAWriteMayBeLost(t *testing.T) {
	for disks, want := range map[bool]error{false: mesh.ErrUndelivered, true: nil} {
		simulate(t, fixedLinks(), func(ctx context.Context, t *testing.T, w *world) {
			w.Disks, w.changes[2] = disks, onlyAds
			w.Add(w.Add(w.Add()))
			w.settle()
			w.sim.Crash(1)
			require.NoError(t, Shown.At(w.Node(3), "wine").Add(ctx, 1))
			w.sim.RunFor(time.Second)
			require.ErrorIs(t, w.Node(3).Close(), want)

			if disks {
				w.restart(2, onlyAds)
				w.restart(3, nil)
				w.sim.Restart(1)
				w.settle()
				counts(t, w.Node(1), "wine", 1)
			}
		})
	}
}

func TestCloseDeliversBeyondTheForwarder(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	c := local()
	disk := store.NewMemory()
	c.Overlay.Membership = overlay.Static
	between := c
	onlyAds(&between)
	c.Join = open(t, between).Addr()
	writer := open(t, c)
	c.Store = disk
	require.NoError(t, Shown.At(open(t, c), "wine").Add(ctx, 1))
	require.NoError(t, Shown.At(writer, "wine").Await(ctx, variable.AtLeast(1)))
	require.NoError(t, Shown.At(writer, "wine").Add(ctx, 1))
	require.NoError(t, writer.Close())

	c.Store, c.Join = disk.Copy(), "" // as if all others had crashed now
	counts(t, open(t, c), "wine", 2)
}

func TestNodesThatCloseTogetherDoNotRelyOnEachOther(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	c := local()
	first := open(t, c)
	c.Join = first.Addr()
	second := open(t, c)
	require.NoError(t, Shown.At(first, "wine").Add(ctx, 1))
	require.NoError(t, Shown.At(second, "wine").Await(ctx, variable.AtLeast(1)))

	closed := make(chan error, 1)
	go func() { closed <- first.Close() }()
	require.ErrorIs(t, errors.Join(second.Close(), <-closed), mesh.ErrUndelivered)
}

func TestCloseWaitsForTheFirstNeighbour(t *testing.T) {
	t.Parallel()

	c := local()
	stays := open(t, c)
	c.Join = stays.Addr()

	for range 5 {
		brief := open(t, c)
		require.NoError(t, Shown.At(brief, "wine").Add(t.Context(), 3))
		require.NoError(t, brief.Close())
	}

	counts(t, stays, "wine", 15)
}
