package overlay_test

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

var churnNodes = flag.Int("churn", 12, "the number of nodes in TestChurn")

// shaped waits until all nodes have the neighbours that their membership promises.
func (w *world) shaped(m overlay.Membership, active int) {
	w.t.Helper()
	var wrong *overlaytest.Node
	w.Sim.RunUntil(func() bool {
		nodes := w.Nodes()
		i := slices.IndexFunc(nodes, func(n *overlaytest.Node) bool { return !w.hasShape(n, nodes, m, active) })
		wrong = nil
		if i >= 0 {
			wrong = nodes[i]
		}

		return i < 0 && len(w.Snapshot().Problems) == 0
	}, time.Minute)

	if wrong != nil {
		w.t.Fatalf("%v has the neighbours %v and the members %v", wrong.ID(), wrong.Neighbours(overlay.Everybody), wrong.Members())
	}

	require.Empty(w.t, w.Snapshot().Problems)
}

func (w *world) hasShape(n *overlaytest.Node, nodes []*overlaytest.Node, m overlay.Membership, active int) bool {
	got := ids(n.Neighbours(overlay.Everybody))
	if m == overlay.HyParView {
		return min(active, len(nodes))-1 <= len(got) && len(got) <= active && !slices.ContainsFunc(got, func(id machine.NodeID) bool { return !w.Sim.Up(id) })
	}

	var want []machine.NodeID
	for _, other := range nodes {
		low := min(n.ID(), other.ID())
		high := max(n.ID(), other.ID())
		if low != high && (m == overlay.FullMesh || m == overlay.ClientServer && int(low) <= w.Servers ||
			m == overlay.Static && (low == high-1 || low == high/2)) {
			want = append(want, other.ID())
		}
	}

	return slices.Equal(got, want) && slices.Equal(ids(n.Members()), slices.Sorted(slices.Values(append(want, n.ID()))))
}

func TestNodesGetTheirNeighbours(t *testing.T) {
	runEach(t, 3, 0.1, func(t *testing.T, w *world, m overlay.Membership) {
		w.Grow(14)
		w.shaped(m, 6)
		w.reach(w.Nodes(), 10*time.Second, w.broadcast(w.random(), overlay.Everybody))
	})
}

func TestHyParViewOfFewAndManyNeighbours(t *testing.T) {
	t.Parallel()
	for _, active := range []int{2, 3, 20} {
		run(t, 2, overlay.Config{Active: active, Passive: 8}, 0, func(t *testing.T, w *world) {
			w.Grow(16)
			w.shaped(overlay.HyParView, active)

			for _, n := range w.Nodes() {
				require.LessOrEqual(t, len(n.Members()), 1+active+8)
			}

			w.reach(w.Nodes(), 30*time.Second, w.broadcast(w.random(), overlay.Everybody))
		})
	}
}

func TestEachJoinsTheOneBeforeAtOnce(t *testing.T) {
	t.Parallel()
	for _, m := range []overlay.Membership{overlay.HyParView, overlay.FullMesh} {
		run(t, 2, overlay.Config{Membership: m}, 0.05, func(t *testing.T, w *world) {
			for n := w.Add(); n.ID() < 20; {
				n = w.Add(n.ID())
			}
			w.shaped(m, 6)
		})
	}
}

func TestContactThatStartsLate(t *testing.T) {
	runEach(t, 1, 0, func(t *testing.T, w *world, m overlay.Membership) {
		w.Grow(1)
		w.Sim.Crash(1)
		w.Grow(3)
		w.Sim.RunFor(20 * time.Second)
		w.Sim.Restart(1)
		w.shaped(m, 6)
	})
}

func TestSend(t *testing.T) {
	runEach(t, 1, 0, func(t *testing.T, w *world, m overlay.Membership) {
		w.form(10)
		for _, n := range w.Nodes() {
			for _, to := range n.Members() {
				w.events[to.ID] = nil
				require.NoError(t, n.Send(to, []byte("hello")))
				w.Sim.RunFor(20 * time.Millisecond)
				require.Equal(t, []overlay.Received{{From: n.Self(), Payload: []byte("hello")}}, eventsOf[overlay.Received](w, to.ID))
			}
		}

		if err := w.Node(10).Send(peer(3), nil); m == overlay.ClientServer || m == overlay.Static {
			require.ErrorIs(t, err, overlay.ErrNoLink)
		} else {
			require.NoError(t, err)
		}
	})
}

func TestLeaveAndJoinAgain(t *testing.T) {
	runEach(t, 2, 0, func(t *testing.T, w *world, m overlay.Membership) {
		w.form(10)
		n := w.Node(10)
		neighbours := n.Neighbours(overlay.Everybody)
		before := w.broadcast(w.Node(1), overlay.Everybody)
		w.reach(w.Nodes(), time.Second, before)
		require.NoError(t, n.Leave())

		w.Sim.RunFor(20 * time.Millisecond)
		for _, p := range neighbours {
			require.Contains(t, eventsOf[overlay.Down](w, p.ID), overlay.Down{Peer: n.Self(), Reason: overlay.Left})
		}

		meanwhile := w.broadcast(w.Node(1), overlay.Everybody)
		w.Sim.RunFor(20 * time.Second)
		require.Equal(t, []machine.NodeID{10}, w.lacking(meanwhile, w.Nodes()))
		require.Equal(t, []overlay.Peer{n.Self()}, n.Members())

		for _, other := range w.Nodes() {
			require.NotContains(t, other.Neighbours(overlay.Everybody), n.Self())
		}

		require.ErrorIs(t, n.Broadcast(overlay.Everybody, nil), overlay.ErrLeft)

		require.NoError(t, n.Join(peer(9))) // for client-server that is a client, which names the servers
		require.NoError(t, n.Join(peer(5)))
		w.shaped(m, 6)
		w.reach(w.Nodes(), 2*time.Second, meanwhile)
	})
}

func TestNeighboursHearOfACrash(t *testing.T) {
	runEach(t, 2, 0, func(t *testing.T, w *world, m overlay.Membership) {
		w.form(10)
		neighbours := w.Node(2).Neighbours(overlay.Everybody)
		w.Sim.Crash(2)
		w.Sim.RunFor(5100 * time.Millisecond)

		for _, p := range neighbours {
			require.NotContains(t, w.Node(p.ID).Neighbours(overlay.Everybody), peer(2))
			require.True(t, slices.ContainsFunc(eventsOf[overlay.Down](w, p.ID), func(d overlay.Down) bool { return d.Peer.ID == 2 }))
		}

		w.shaped(m, 6)
		w.Sim.Restart(2)
		w.shaped(m, 6)
	})
}

func TestQuickRestart(t *testing.T) {
	runEach(t, 2, 0, func(t *testing.T, w *world, m overlay.Membership) {
		w.form(10)
		first := w.broadcast(w.Node(1), overlay.Everybody)
		w.reach(w.Nodes(), time.Second, first)
		w.Sim.Crash(1) // it has no contact
		w.Sim.Restart(1)
		w.reach(w.Nodes(), 15*time.Second, w.broadcast(w.Node(1), overlay.Everybody), first)
		w.shaped(m, 6)
	})
}

func TestRestartedNodeWithoutContactFindsItsNeighbours(t *testing.T) {
	t.Parallel()
	run(t, 12, overlay.Config{}, 0, func(t *testing.T, w *world) {
		w.form(10)
		w.Sim.Crash(1)
		w.Sim.Restart(1)
		w.Sim.RunFor(3 * time.Second)
		require.True(t, w.Connected())
	})
}

func TestPartitionHeals(t *testing.T) {
	runEach(t, 2, 0, func(t *testing.T, w *world, m overlay.Membership) {
		w.form(18)
		w.Sim.Partition([]machine.NodeID{2, 4, 5, 8, 9, 10, 16, 17, 18})
		w.Sim.RunFor(100 * time.Second)
		texts := []string{w.broadcast(w.Node(1), overlay.Everybody), w.broadcast(w.Node(2), overlay.Everybody)}
		w.Sim.RunFor(time.Second)

		for _, text := range texts {
			require.Len(t, w.got[text], 9, "each side goes on")
		}

		w.Sim.Heal()
		w.reach(w.Nodes(), 20*time.Second, texts...)
		w.shaped(m, 6)
	})
}

func TestPartitionHealsWhenTheContactIsGone(t *testing.T) {
	t.Parallel()
	for _, m := range []overlay.Membership{overlay.HyParView, overlay.FullMesh} {
		run(t, 1, overlay.Config{Membership: m}, 0, func(t *testing.T, w *world) {
			w.form(17)
			w.Sim.Crash(1)
			w.Sim.Partition(w.Sim.Nodes()[:9])
			w.Sim.RunFor(100 * time.Second)
			w.Sim.Heal()
			w.reach(w.Nodes(), 20*time.Second, w.broadcast(w.Node(2), overlay.Everybody))
		})
	}
}

// Two full overlays that never had a link find each other through a contact.
func TestComponentsThatNeverMet(t *testing.T) {
	t.Parallel()
	run(t, 2, overlay.Config{}, 0, func(t *testing.T, w *world) {
		w.Grow(10)
		w.Add()

		for range 9 {
			w.Add(11)
		}

		w.Sim.Partition(w.Sim.Nodes()[:10])
		require.NoError(t, w.Node(20).Join(peer(1)))
		w.Sim.RunFor(30 * time.Second)
		require.False(t, w.Connected())

		w.Sim.Heal()
		for i := 0; !w.Connected(); i++ {
			require.Less(t, i, 80, "the overlay stays apart")
			w.Sim.RunFor(time.Second)
		}
	})
}

func TestAQuietOverlayKeepsItsLinks(t *testing.T) {
	runEach(t, 2, 0, func(t *testing.T, w *world, m overlay.Membership) {
		w.form(20)
		clear(w.events)
		w.Sim.RunFor(time.Minute)

		for _, n := range w.Nodes() {
			require.Empty(t, eventsOf[overlay.Down](w, n.ID()))
		}
	})
}

func TestAllFaultsAtOnce(t *testing.T) {
	runEach(t, 3, 0.1, func(t *testing.T, w *world, m overlay.Membership) {
		g := overlay.GroupNamed("even")
		w.OnStart = func(n *overlaytest.Node) {
			if n.ID()%2 == 0 {
				require.NoError(t, n.Subscribe(g))
			}
		}

		w.Grow(12)
		w.Sim.Disturb(30*time.Second, sim.Faults{
			Partition: 10 * time.Second,
			OneWay:    time.Second,
			Crash:     3 * time.Second,
			Pause:     3 * time.Second,
			Lasting:   4 * time.Second,
		})

		var all, even []string
		for range 30 {
			if n := w.random(); n.ID()%2 == 0 {
				even = append(even, w.broadcast(n, g))
			} else {
				all = append(all, w.broadcast(n, overlay.Everybody))
			}

			w.Sim.RunFor(time.Second)
		}

		w.Sim.Calm()
		w.Sim.RunFor(25 * time.Second)
		subscribers := slices.DeleteFunc(w.Nodes(), func(n *overlaytest.Node) bool { return n.ID()%2 != 0 })
		for _, c := range []struct {
			texts []string
			nodes []*overlaytest.Node
		}{{all, w.Nodes()}, {even, subscribers}} {
			for _, text := range c.texts { // a broadcast may have died with all who had it
				if lacking := w.lacking(text, c.nodes); len(lacking) < len(c.nodes) {
					require.Empty(t, lacking, text)
				}
			}
		}

		w.shaped(m, 6)
	})
}

// For an hour a tenth of the nodes is replaced each minute. Half of them leave, and half crash.
func TestChurn(t *testing.T) {
	runEach(t, 1, 0.01, func(t *testing.T, w *world, m overlay.Membership) {
		n := *churnNodes
		if m == overlay.FullMesh {
			n = min(n*2/3, 50)
		}

		if m == overlay.Static { // nobody replaces its links but a monitor
			w.Configure = func(id machine.NodeID, cfg *overlay.Config) {
				if id == 1 {
					cfg.Monitor = &overlay.MonitorConfig{}
				}
			}

			w.OnStart = func(n *overlaytest.Node) { require.NoError(t, n.ReportTo(peer(1))) }
		}

		stay := map[overlay.Membership]int{overlay.ClientServer: w.Servers, overlay.Static: 1}[m]
		w.form(n)

		type sent struct {
			text string
			at   time.Duration
			from *overlaytest.Node
			to   []*overlaytest.Node
		}

		var open []sent
		gone := func(n *overlaytest.Node) bool { return !n.Env.Live() }
		checked, replaced := 0, 0
		for second := 1; second <= 3600 || len(open) > 0; second++ {
			for ; second <= 3600 && replaced < second*n/600; replaced++ {
				nodes := w.Nodes()[stay:]
				old := nodes[w.Sim.Rand().IntN(len(nodes))]
				if replaced%2 == 0 {
					require.NoError(t, old.Leave())
				}

				w.Sim.Crash(old.ID())
				w.Add(w.random().ID(), w.random().ID(), w.random().ID())
			}

			if second <= 3600 && second%10 == 0 {
				from := w.random()
				open = append(open, sent{w.broadcast(from, overlay.Everybody), w.Sim.Now(), from, w.Nodes()})
			}

			w.Sim.RunFor(time.Second)
			for ; len(open) > 0 && w.Sim.Now()-open[0].at >= 40*time.Second; open = open[1:] {
				stayed := slices.DeleteFunc(open[0].to, gone)
				if lacking := w.lacking(open[0].text, stayed); len(lacking) < len(stayed) || !gone(open[0].from) { // or it died with its sender
					require.Empty(t, lacking, "%s of %v at %v", open[0].text, open[0].from.ID(), open[0].at)
					checked++
				}
			}

			clear(w.events)
		}

		require.True(t, w.Connected(), "%v", w.Snapshot().Problems)
		require.GreaterOrEqual(t, checked, 355)
		t.Logf("%d nodes, %d replaced; %d of 360 broadcasts reached all who stayed, the others died with their senders", n, replaced, checked)
	})
}

func TestASeedDecidesTheRun(t *testing.T) {
	t.Parallel()
	for _, m := range memberships {
		play := func(seed uint64) string {
			network := overlaytest.SimConfig()
			network.Loss = 0.1
			w := newWorld(t, sim.New(seed, network), overlay.Config{Membership: m, Monitor: &overlay.MonitorConfig{}})
			w.OnStart = func(n *overlaytest.Node) {
				require.NoError(t, n.Subscribe(overlay.Group(n.ID()%3)))
				require.NoError(t, n.ReportTo(peer(1)))
			}

			w.Grow(12)
			w.Sim.Disturb(20*time.Second, sim.Faults{Partition: 5 * time.Second, Crash: 3 * time.Second, Lasting: 5 * time.Second})

			for range 20 {
				n := w.random()
				w.broadcast(n, overlay.Group(n.ID()%3))
				w.Sim.RunFor(time.Second)
			}

			return w.Sim.Counts().String() + w.Sim.Trace()
		}

		first := play(1)
		require.Equal(t, first, play(1))
		require.NotEqual(t, first, play(2))
	}
}
