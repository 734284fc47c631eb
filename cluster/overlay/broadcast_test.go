package overlay_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// dropping is a hook that drops the messages of some kinds that arrive.
func dropping(kinds ...overlay.Kind) overlay.Hook {
	return func(d overlay.Direction, _ machine.NodeID, m overlay.Message) overlay.Fault {
		return overlay.Fault{Drop: d == overlay.Incoming && slices.Contains(kinds, m.Kind)}
	}
}

func TestAllSendAtOnceWithoutDuplicates(t *testing.T) {
	runEach(t, 1, 0, func(t *testing.T, w *world, _ overlay.Membership) {
		const n, rounds = 20, 10
		w.form(n)

		send := func(pause time.Duration) (payloads int) {
			before := w.Stats().Payloads
			var texts []string
			for range rounds {
				for _, node := range w.Nodes() {
					texts = append(texts, w.broadcast(node, overlay.Everybody))
				}
				w.Sim.RunFor(pause)
			}

			w.reach(w.Nodes(), 2*time.Second, texts...)
			w.Sim.RunFor(2 * time.Second)
			return w.Stats().Payloads - before
		}

		const least = rounds * n * (n - 1)
		require.LessOrEqual(t, send(7*time.Millisecond), least*105/100, "while the trees are built")
		send(300 * time.Millisecond)
		counts := w.CountKinds()
		require.Equal(t, least, send(7*time.Millisecond))
		require.Equal(t, least, counts[overlay.KindGossip].Messages)
		require.Zero(t, counts[overlay.KindHint].Messages, "all is pushed")
	})
}

func TestLossIsRepaired(t *testing.T) {
	runEach(t, 3, 0.15, func(t *testing.T, w *world, _ overlay.Membership) {
		w.Grow(16)
		var texts []string
		for range 60 {
			texts = append(texts, w.broadcast(w.random(), overlay.Everybody))
			w.Sim.RunFor(100 * time.Millisecond)
		}

		w.reach(w.Nodes(), 30*time.Second, texts...)
	})
}

func TestLastBroadcastIsRepairedAfterAllOfItWasLost(t *testing.T) {
	runEach(t, 1, 0, func(t *testing.T, w *world, _ overlay.Membership) {
		w.form(8)
		w.reach(w.Nodes(), time.Second, w.broadcast(w.Node(1), overlay.Everybody))
		require.NoError(t, w.Node(8).SetHook("deaf", dropping(overlay.KindGossip, overlay.KindHint, overlay.KindAnnounce)))
		last := w.broadcast(w.Node(1), overlay.Everybody)
		w.Sim.RunFor(10 * time.Second)
		require.Equal(t, []machine.NodeID{8}, w.lacking(last, w.Nodes()))
		require.NoError(t, w.Node(8).SetHook("deaf", nil))
		w.reach(w.Nodes(), 4*time.Second, last)

		w.Sim.RunFor(5 * time.Second)
		counts := w.CountKinds()
		w.Sim.RunFor(10 * time.Second)
		require.Zero(t, counts[overlay.KindAnnounce].Messages+counts[overlay.KindGraft].Messages, "repair comes to rest")
	})
}

func TestIsolatedNodeCatchesUp(t *testing.T) {
	runEach(t, 2, 0, func(t *testing.T, w *world, _ overlay.Membership) {
		w.form(12)
		w.Sim.Partition([]machine.NodeID{7})
		var texts []string
		for range 45 {
			texts = append(texts, w.broadcast(w.random(), overlay.Everybody), w.broadcast(w.Node(7), overlay.Everybody))
			w.Sim.RunFor(time.Second)
		}

		require.Empty(t, w.Node(7).Neighbours(overlay.Everybody))
		w.Sim.Heal()
		w.reach(w.Nodes(), 5*time.Second, texts...)
	})
}

func TestBroadcastRightBeforeLeaving(t *testing.T) {
	runEach(t, 1, 0, func(t *testing.T, w *world, _ overlay.Membership) {
		w.form(10)
		text := w.broadcast(w.Node(10), overlay.Everybody)
		require.NoError(t, w.Node(10).Leave())
		w.reach(w.Nodes(), 2*time.Second, text)
	})
}

func TestBurst(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{}, 0.02, func(t *testing.T, w *world) {
		w.form(4)
		var texts []string
		for range 9000 { // more than one announcement holds
			texts = append(texts, w.broadcast(w.Node(1), overlay.Everybody))
		}

		w.reach(w.Nodes(), 20*time.Second, texts...)
	})
}

func TestTreesFindShorterWays(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{Membership: overlay.Static}, 0, func(t *testing.T, w *world) {
		for n := w.Add(); n.ID() < 9; {
			n = w.Add(n.ID())
		}

		hops := func() int {
			text := w.broadcast(w.Node(1), overlay.Everybody)
			w.Sim.RunFor(2 * time.Second)
			return w.hops[text]
		}
		require.Equal(t, 8, hops())
		require.NoError(t, w.Node(9).Join(peer(1)))

		for range 4 {
			hops()
		}

		require.Equal(t, 4, hops())
	})
}

func TestWhatNobodySuppliesIsMissed(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{}, 0, func(t *testing.T, w *world) {
		w.form(3)
		require.NoError(t, w.Node(3).SetHook("deaf", dropping(overlay.KindGossip)))
		w.broadcast(w.Node(1), overlay.Everybody)
		w.Sim.RunFor(70 * time.Second)
		span := overlay.Span{Sender: overlay.Sender{Node: 1, Run: w.Sim.Incarnation(1)}, First: 1, Last: 1}
		require.Equal(t, []overlay.Missed{{Span: span}}, eventsOf[overlay.Missed](w, 3))
	})
}

func TestMemoryIsBounded(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{RetainBytes: 10_000, Retain: 10 * time.Second}, 0, func(t *testing.T, w *world) {
		w.form(4)
		var texts []string
		refused := 0
		for i := range 200 {
			text := fmt.Sprintf("%1000d", i)
			if err := w.Node(1).Broadcast(overlay.Everybody, []byte(text)); err != nil {
				require.ErrorIs(t, err, overlay.ErrBusy)
				refused++
			} else {
				texts = append(texts, text)
			}

			w.Sim.RunFor(50 * time.Millisecond)
			require.LessOrEqual(t, w.Node(2).Stats().Retained, 10_000)
		}

		require.Greater(t, len(texts), 40)
		require.Positive(t, refused)
		w.reach(w.Nodes(), time.Second, texts...)
		require.Equal(t, 4, w.Stats().Senders)

		w.Sim.RunFor(80 * time.Second)
		require.Zero(t, w.Stats().Retained+w.Stats().Senders)
		w.reach(w.Nodes(), time.Second, w.broadcast(w.Node(1), overlay.Everybody))
	})
}

// subscribe subscribes the nodes, and counts the payloads of the group that arrive at each node of the world.
func (w *world) subscribe(g overlay.Group, ids ...machine.NodeID) (nodes []*overlaytest.Node, carried map[machine.NodeID]int) {
	carried = map[machine.NodeID]int{}
	for _, n := range w.Nodes() {
		require.NoError(w.t, n.SetHook(fmt.Sprint(g), func(d overlay.Direction, _ machine.NodeID, m overlay.Message) overlay.Fault {
			if d == overlay.Incoming && m.Group == g && m.Kind == overlay.KindGossip {
				carried[n.ID()]++
			}
			return overlay.Fault{}
		}))
	}

	for _, id := range ids {
		require.NoError(w.t, w.Node(id).Subscribe(g))
		nodes = append(nodes, w.Node(id))
	}

	return nodes, carried
}

func TestOnlySubscribersCarryAGroup(t *testing.T) {
	runEach(t, 2, 0.02, func(t *testing.T, w *world, m overlay.Membership) {
		w.form(24)
		for g, ids := range [][]machine.NodeID{1: {7, 22}, 2: {3, 5, 7, 9, 11, 13, 15, 17, 19, 21, 23}}[1:] {
			g := overlay.Group(g + 1)
			nodes, carried := w.subscribe(g, ids...)
			var texts []string
			for _, n := range nodes {
				texts = append(texts, w.broadcast(n, g))
			}

			w.reach(nodes, 20*time.Second, texts...)
			require.Len(t, w.got[texts[0]], len(ids))

			for id := range carried {
				require.True(t, slices.Contains(ids, id) || m == overlay.ClientServer && int(id) <= w.Servers, "%v carries group %d", id, g)
			}
		}

		require.ErrorIs(t, w.Node(4).Broadcast(1, nil), overlay.ErrNotSubscribed)
	})
}

func TestGroupOutlivesItsMembers(t *testing.T) {
	runEach(t, 2, 0, func(t *testing.T, w *world, _ overlay.Membership) {
		w.form(24)
		nodes, _ := w.subscribe(1, 1, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23)
		w.reach(nodes, 20*time.Second, w.broadcast(nodes[0], 1))

		for _, n := range nodes[:4] {
			w.Sim.Crash(n.ID())
		}

		for _, n := range nodes[4:10] {
			require.NoError(t, n.Unsubscribe(1))
		}

		late, _ := w.subscribe(1, 5)
		text := w.broadcast(nodes[11], 1)
		w.reach(append(late, nodes[10:]...), 30*time.Second, text)
		require.Len(t, w.got[text], 3)
	})
}

func TestGroupsThatFormedApartMerge(t *testing.T) {
	t.Parallel()
	run(t, 2, overlay.Config{Active: 3}, 0, func(t *testing.T, w *world) {
		w.form(20)
		w.Sim.Partition(w.Sim.Nodes()[:10])
		w.Sim.RunFor(20 * time.Second)
		nodes, _ := w.subscribe(1, 2, 3, 4, 5, 6, 7, 12, 13, 14, 15, 16, 17)
		w.Sim.RunFor(40 * time.Second)
		w.Sim.Heal()
		w.reach(nodes, 45*time.Second, w.broadcast(nodes[0], 1))
	})
}

func TestSubscribingAgainDeliversNothingTwice(t *testing.T) {
	runEach(t, 1, 0, func(t *testing.T, w *world, _ overlay.Membership) {
		w.form(6)
		nodes, _ := w.subscribe(1, 4, 6)
		w.reach(nodes, 10*time.Second, w.broadcast(nodes[0], 1), w.broadcast(nodes[1], 1))
		require.NoError(t, nodes[0].Unsubscribe(1))
		w.Sim.RunFor(5 * time.Second)
		require.NotContains(t, nodes[1].Neighbours(1), nodes[0].Self())
		require.NoError(t, nodes[0].Subscribe(1))

		w.reach(nodes, 10*time.Second, w.broadcast(nodes[0], 1), w.broadcast(nodes[1], 1))
	})
}

func TestServerThatCarriesAGroupAgainHasItsBroadcasts(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{Membership: overlay.ClientServer}, 0, func(t *testing.T, w *world) {
		w.Servers = 1
		w.form(3)
		first, _ := w.subscribe(1, 2)
		text := w.broadcast(first[0], 1)
		w.Sim.RunFor(3 * time.Second)
		w.Sim.Cut(1, 2)
		w.Sim.RunFor(10 * time.Second)
		require.Zero(t, w.Node(1).Stats().Retained-w.Node(3).Stats().Retained, "the server keeps only the adverts that all keep")

		w.Sim.Heal()
		second, _ := w.subscribe(1, 3)
		w.reach(second, 10*time.Second, text)
	})
}

func TestHooks(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{Membership: overlay.FullMesh}, 0, func(t *testing.T, w *world) {
		w.form(2)
		received := func(d time.Duration) (texts []string) {
			w.Sim.RunFor(d)
			for _, r := range eventsOf[overlay.Received](w, 2) {
				texts = append(texts, string(r.Payload))
			}

			clear(w.events)
			return texts
		}

		for direction, n := range []*overlaytest.Node{overlay.Outgoing: w.Node(1), overlay.Incoming: w.Node(2)} {
			hook := func(name string, f overlay.Fault) {
				require.NoError(t, n.SetHook(name, func(d overlay.Direction, _ machine.NodeID, m overlay.Message) overlay.Fault {
					if d != overlay.Direction(direction) || m.Kind != overlay.KindDirect {
						return overlay.Fault{}
					}
					return f
				}))
			}

			send := func() []string {
				require.NoError(t, w.Node(1).Send(peer(2), []byte("a")))
				return received(100 * time.Millisecond)
			}

			hook("first", overlay.Fault{Drop: true})
			require.Empty(t, send())
			hook("first", overlay.Fault{Duplicates: 2})
			require.Equal(t, []string{"a", "a", "a"}, send())

			hook("first", overlay.Fault{Rewrite: &overlay.Message{Kind: 31}})
			require.Empty(t, send())
			hook("first", overlay.Fault{Rewrite: &overlay.Message{Kind: overlay.KindDirect, Payload: []byte("b")}})
			require.Equal(t, []string{"b"}, send())

			hook("second", overlay.Fault{Delay: 300 * time.Millisecond, Duplicates: 1})
			require.Empty(t, send())
			require.Empty(t, received(190*time.Millisecond))
			require.Equal(t, []string{"b", "b"}, received(30*time.Millisecond))
			require.NoError(t, n.SetHook("first", nil))
			require.NoError(t, n.SetHook("second", nil))

			require.NoError(t, n.Partition(1, 2))
			require.Empty(t, send())
			require.NoError(t, n.Partition())
			require.Equal(t, []string{"a"}, send())
		}
	})
}

func TestNodeThatWasCutOffForLongIsTold(t *testing.T) {
	runEach(t, 1, 0, func(t *testing.T, w *world, _ overlay.Membership) {
		w.form(5)
		w.Sim.Partition([]machine.NodeID{4})
		w.broadcast(w.Node(1), overlay.Everybody)
		w.Sim.RunFor(70 * time.Second)
		w.Sim.Heal()
		w.Sim.RunFor(10 * time.Second)
		require.Equal(t, []overlay.Missed{{}}, eventsOf[overlay.Missed](w, 4))
		require.Empty(t, eventsOf[overlay.Missed](w, 2))
	})
}

// Neither part is ever without neighbours. A node that joins later has missed nothing.
func TestGapAfterALongPartitionIsMissed(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{}, 0, func(t *testing.T, w *world) {
		w.form(4)
		w.reach(w.Nodes(), time.Second, w.broadcast(w.Node(1), overlay.Everybody))
		w.Sim.Partition([]machine.NodeID{3, 4})
		w.broadcast(w.Node(1), overlay.Everybody)
		w.broadcast(w.Node(1), overlay.Everybody)
		w.Sim.RunFor(70 * time.Second)
		w.Sim.Heal()
		w.Grow(1)
		w.reach(w.Nodes(), 20*time.Second, w.broadcast(w.Node(1), overlay.Everybody), w.broadcast(w.Node(1), overlay.Everybody))
		w.Sim.RunFor(70 * time.Second)
		span := overlay.Span{Sender: overlay.Sender{Node: 1, Run: w.Sim.Incarnation(1)}, First: 2, Last: 3}
		require.Equal(t, []overlay.Missed{{Span: span}}, eventsOf[overlay.Missed](w, 4))
		require.Empty(t, eventsOf[overlay.Missed](w, 2))
		require.Empty(t, eventsOf[overlay.Missed](w, 5))
	})
}

// A step holds all that it sends in memory. One packet can ask for the same payload a thousand times, and a server
// has thousands of children.
func TestOneStepSendsABoundedAmount(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{}, 0, func(t *testing.T, w *world) {
		w.form(2)
		n := w.Node(1)
		require.NoError(t, n.Broadcast(overlay.Everybody, make([]byte, overlay.MaxPayload)))
		span := overlay.Span{Sender: overlay.Sender{Node: 1, Run: w.Sim.Incarnation(1)}, First: 1, Last: 1}
		grafts := slices.Repeat([]overlay.Message{{Kind: overlay.KindGraft, Force: true, Span: span}}, 40)
		before := n.Stats().Payloads
		n.Receive(2, overlay.Encode(w.Sim.Incarnation(2), grafts...))
		require.Equal(t, 32, n.Stats().Payloads-before)
	})
}
