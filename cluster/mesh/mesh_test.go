package mesh_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	overlayhost "github.com/martinelli-go/martinelli/cluster/overlay/host"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

func local(more ...grains.Kind) mesh.Config {
	return mesh.Config{Name: "test", Grains: app(more...), Listen: "127.0.0.1:0", Period: 25 * time.Millisecond, Logger: slog.New(slog.DiscardHandler)}
}

func open(t *testing.T, c mesh.Config) *mesh.Node {
	t.Helper()

	n, err := mesh.Open(t.Context(), c)
	require.NoError(t, err)

	t.Cleanup(func() {
		if err := n.Close(); c.Dir != "" || !errors.Is(err, mesh.ErrUndelivered) { // the last node takes the data with it
			require.NoError(t, err)
		}
	})

	return n
}

func soon(t *testing.T, check func(t *assert.CollectT)) {
	t.Helper()
	require.EventuallyWithT(t, check, time.Minute, 10*time.Millisecond)
}

func warningsOf(n *mesh.Node) error { return errors.Join(n.Status().Troubles...) }

func TestEachMembershipOverTLS(t *testing.T) {
	t.Parallel()

	ca, err := certtest.New(t.TempDir())
	require.NoError(t, err)
	cert, key, err := ca.Issue("node", overlayhost.CertificateName)
	require.NoError(t, err)

	for _, m := range []overlay.Membership{overlay.HyParView, overlay.FullMesh, overlay.ClientServer, overlay.Static} {
		t.Run(m.String(), func(t *testing.T) {
			t.Parallel()

			ctx := t.Context()
			c := local(Withdraw.Kind(), Recommend.Kind())
			c.TLS = mesh.TLS{Cert: cert, Key: key, CA: ca.File}
			c.Overlay.Membership = m
			first := open(t, c)
			require.NoError(t, Ads.On(first).Add(ctx, "wine", "beer"))

			c.Join = first.Addr()
			if m == overlay.ClientServer {
				c.Overlay.Client = true
				c.Listen = ""
			}

			second := open(t, c)
			require.NoError(t, second.Sync(ctx))
			shows(t, dataflow.On(second, Loud), "WINE", "BEER")
			c.Dir = t.TempDir()
			third := open(t, c)
			nodes := []*mesh.Node{first, second, third}
			for i, n := range nodes {
				require.NoError(t, Shown.At(n, "wine").Add(ctx, 1))
				require.NoError(t, Favorites.At(n, fmt.Sprint("user", i)).Add(ctx, fmt.Sprint("wine", i)))
			}

			for _, n := range nodes {
				require.NoError(t, Shown.At(n, "wine").Await(ctx, variable.AtLeast(3)))
				soon(t, func(t *assert.CollectT) {
					shows(t, dataflow.On(n, Loud), "BEER")
					shows(t, Tips.At(n, "user0"), "wine1", "wine2")
					require.NoError(t, warningsOf(n))
				})
			}

			_, err := mesh.Open(ctx, c)
			require.ErrorIs(t, err, store.ErrInUse)
			require.NoError(t, third.Close())
			require.ErrorIs(t, Ads.On(third).Add(ctx, "late"), mesh.ErrClosed)

			third = open(t, c) // at another address
			counts(t, third, "wine", 3)
			require.NoError(t, Shown.At(third, "wine").Add(ctx, 1))
			require.NoError(t, Shown.At(second, "wine").Await(ctx, variable.AtLeast(4)))
			require.NoError(t, Shown.At(third, "wine").Add(ctx, 1))
			require.NoError(t, errors.Join(third.Drain(ctx), third.Close()))
			require.NoError(t, Shown.At(second, "wine").Await(ctx, variable.AtLeast(5)))
		})
	}
}

func TestNodesFindEachOtherByDiscovery(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	c := local()
	file := discovery.File{Path: filepath.Join(t.TempDir(), "nodes")}
	c.Join = file.String()

	var nodes []*mesh.Node
	for i := range 9 {
		nodes = append(nodes, open(t, c))
		require.NoError(t, Shown.At(nodes[i], "wine").Add(ctx, 1))
	}

	for _, n := range nodes {
		require.NoError(t, Shown.At(n, "wine").Await(ctx, variable.AtLeast(9)))
	}

	require.NoError(t, nodes[0].Close())
	seeds, err := file.Seeds(ctx)
	require.NoError(t, err)
	require.NotContains(t, seeds, nodes[0].Addr())
}

func TestCloseHandsOverTheWritesOfOthers(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	c := local()
	c.Overlay.Membership = overlay.Static
	c.Period = 250 * time.Millisecond
	between := open(t, c)
	c.Join = between.Addr()
	writer, reader := open(t, c), open(t, c)
	require.NoError(t, errors.Join(writer.Sync(ctx), reader.Sync(ctx)))
	require.NoError(t, Ads.On(writer).Add(ctx, "wine"))
	require.NoError(t, errors.Join(writer.Sync(ctx), writer.Close(), between.Close()))

	soon(t, func(t *assert.CollectT) { shows(t, Ads.On(reader), "wine") })
}

func TestANodeIsNoCaller(t *testing.T) {
	require.NotImplements(t, (*grains.Caller)(nil), new(mesh.Node))
}

func TestNodesBetweenForwardWhatTheyDoNotHold(t *testing.T) {
	c := mesh.Config{Grains: app(Recommend.Kind()), Overlay: overlay.Config{Membership: overlay.Static}}
	simulate(t, c, func(ctx context.Context, t *testing.T, w *world) {
		w.changes[2], w.changes[3] = wants(mesh.Variable(Ads)), wants(mesh.Prefix(Favorites, "a"), mesh.Key(Favorites, "bo"))
		w.Add(w.Add(w.Add()))
		wide := w.Node(1)
		between := w.Node(2)
		far := w.Node(3)
		empty := w.Disk(2).Size()

		for _, user := range []string{"al", "bo", "bob"} {
			require.NoError(t, Favorites.At(wide, user).Add(ctx, "merlot"))
		}

		require.NoError(t, Favorites.At(far, "ann").Add(ctx, "rioja"))
		w.settle()
		shows(t, Tips.At(wide, "bob"), "rioja")

		var keys []string
		for key, err := range Favorites.Keys(ctx, far) {
			require.NoError(t, err)
			keys = append(keys, key)
		}

		require.Equal(t, []string{"al", "ann", "bo"}, keys)
		require.Equal(t, 3, between.Status().Forwarded)
		require.Equal(t, empty, w.Disk(2).Size())
		require.Equal(t, []string{"recommend"}, far.Status().Skipped)
		require.ErrorIs(t, Favorites.At(between, "al").Add(ctx, "x"), mesh.ErrNoInterest)

		_, err := dataflow.On(far, Liked).Len(ctx)
		require.ErrorIs(t, err, mesh.ErrNoInterest)

		require.NoError(t, between.SetInterest(ctx, mesh.Family(Favorites)))
		w.restart(2, wants(mesh.Family(Favorites)))
		shows(t, dataflow.On(w.Node(2), Liked), "merlot", "rioja")
	})
}

func TestNodesThatHoldAllFindEachOther(t *testing.T) {
	simulate(t, mesh.Config{Grains: app(), Interest: []mesh.Interest{mesh.Key(Shown, "wine")}}, func(ctx context.Context, t *testing.T, w *world) {
		w.changes[10], w.changes[20], w.changes[30] = wants(), wants(), wants()
		w.Grow(30)
		require.NoError(t, Ads.On(w.Node(20)).Add(ctx, "wine"))
		w.settle()
		shows(t, Ads.On(w.Node(10)), "wine")
		shows(t, Ads.On(w.Node(30)), "wine")

		for _, id := range w.sim.Nodes() {
			require.Zero(t, w.Node(id).Status().Forwarded)
		}
	})
}

func TestInterestChangesWhileANodeRuns(t *testing.T) {
	simulate(t, mesh.Config{Grains: app()}, func(ctx context.Context, t *testing.T, w *world) {
		w.changes[2] = wants(mesh.Variable(Ads))
		w.Grow(2)
		n := w.Node(1)
		empty := w.Disk(1).Size()
		ended := make(chan error, 2)
		require.NoError(t, Favorites.At(n, "al").Add(ctx, "merlot"))
		go func() { ended <- Shown.At(n, "wine").Await(ctx, 1) }()
		go func() {
			for _, err := range dataflow.On(n, Liked).Watch(ctx) {
				if err != nil {
					ended <- err
				}
			}
		}()
		w.settle()
		require.NoError(t, n.SetInterest(ctx, mesh.Variable(Ads)))
		require.ErrorIs(t, <-ended, mesh.ErrNoInterest)
		require.ErrorIs(t, <-ended, mesh.ErrNoInterest)
		w.settle()
		s := n.Status()
		require.Equal(t, []int{0, 0, 1}, []int{s.Held, s.Forwarded, s.Dormant})

		require.NoError(t, n.SetInterest(ctx))
		require.NoError(t, Favorites.At(n, "al").Add(ctx, "rioja"))
		shows(t, dataflow.On(n, Liked), "merlot", "rioja")

		require.NoError(t, n.SetInterest(ctx, mesh.Variable(Ads)))
		require.NoError(t, n.Prune(ctx))
		require.Equal(t, empty, w.Disk(1).Size())
		w.settle()
		require.NoError(t, n.SetInterest(ctx))
		shows(t, dataflow.On(n, Liked))
	})
}

func TestAWatchOutlastsSilence(t *testing.T) {
	simulate(t, mesh.Config{Grains: app()}, func(ctx context.Context, t *testing.T, w *world) {
		w.Grow(2)
		seen := make(chan string, 10) // more than are made
		go func() {
			for c, err := range Ads.On(w.Node(2)).Watch(ctx, nil) {
				seen <- fmt.Sprint(c.Added, c.Removed, errors.Is(err, mesh.ErrClosed))
			}
		}()

		require.Equal(t, "[] [] false", <-seen)
		require.NoError(t, Ads.On(w.Node(1)).Add(ctx, "a"))
		w.settle()
		require.Equal(t, "[a] [] false", <-seen)

		w.sim.RunFor(5 * time.Minute)
		require.NoError(t, Ads.On(w.Node(1)).Change(ctx, []string{"b"}, []string{"a"}))
		w.settle()
		require.Equal(t, "[b] [a] false", <-seen)

		w.Close()
		require.Equal(t, "[] [] true", <-seen)
	})
}

func TestProcessesOfAllNodesAgreeAndComeToRest(t *testing.T) {
	const size = 10
	c := mesh.Config{Grains: app(Recommend.Kind(), dataflow.Bind("bind", Liked, Ads).Kind())}
	simulate(t, c, func(ctx context.Context, t *testing.T, w *world) {
		w.Grow(size)
		w.sim.Disturb(time.Minute, sim.Faults{Partition: 15 * time.Second, Crash: 5 * time.Second, Lasting: 8 * time.Second})
		last := map[machine.NodeID]string{}
		for i := range 60 {
			if id := machine.NodeID(1 + i%size); w.sim.Up(id) {
				require.NoError(t, Favorites.At(w.Node(id), "al").Change(ctx, []string{fmt.Sprint(i)}, []string{last[id]}))
				require.NoError(t, Favorites.At(w.Node(id), "bo").Add(ctx, "rioja"))
				last[id] = fmt.Sprint(i)
			}

			w.sim.RunFor(time.Second)
		}

		w.sim.Calm()
		w.settle()
		w.settle()

		var wines []string
		for _, wine := range last {
			wines = append(wines, wine)
		}

		before := w.Node(1).Status().Changes
		w.Grow(1) // it must not write the results of its empty inputs
		w.settle()
		require.Equal(t, before, w.Node(1).Status().Changes)

		for _, id := range w.sim.Nodes() {
			shows(t, Tips.At(w.Node(id), "al"), "rioja")
			shows(t, Tips.At(w.Node(id), "bo"), wines...)
			shows(t, Ads.On(w.Node(id)), append(wines, "rioja")...)
		}
	})
}
