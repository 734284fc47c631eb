package overlay_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// monitored makes node 1 the monitor of all.
func (w *world) monitored(monitor overlay.MonitorConfig) {
	w.Configure = func(id machine.NodeID, cfg *overlay.Config) {
		if id == 1 {
			cfg.Monitor = &monitor
		}
	}

	w.OnStart = func(n *overlaytest.Node) { require.NoError(w.t, n.ReportTo(peer(1))) }
}

func TestMonitorRepairsWhatNobodyElseCan(t *testing.T) {
	runEach(t, 2, 0, func(t *testing.T, w *world, m overlay.Membership) {
		w.monitored(overlay.MonitorConfig{})
		w.Add()
		w.Add()

		for range 4 {
			w.Add(1)
		}

		w.Add(2)
		w.Add()
		w.Sim.RunFor(7 * time.Second)
		require.False(t, w.Connected())

		w.Sim.RunFor(23 * time.Second)
		require.True(t, w.Connected())
		split := overlay.Problem{Trouble: overlay.Split, Node: peer(2), Size: 2}
		isolated := overlay.Problem{Trouble: overlay.Isolated, Node: peer(8)}
		require.ElementsMatch(t, []overlay.Alert{{split, false}, {split, true}, {isolated, false}, {isolated, true}}, eventsOf[overlay.Alert](w, 1))
	})
}

func TestMonitorThatOnlyAlerts(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{}, 0, func(t *testing.T, w *world) {
		w.monitored(overlay.MonitorConfig{AlertOnly: true})
		w.Grow(3)
		w.Add()
		w.Sim.RunFor(time.Minute)
		require.False(t, w.Connected())
		require.Equal(t, []overlay.Alert{{Problem: overlay.Problem{Trouble: overlay.Isolated, Node: peer(4)}}}, eventsOf[overlay.Alert](w, 1))
	})
}

func TestMonitorFindsAOneWayLink(t *testing.T) {
	t.Parallel()
	for _, m := range []overlay.Membership{overlay.Static, overlay.FullMesh} {
		run(t, 2, overlay.Config{Membership: m}, 0, func(t *testing.T, w *world) {
			w.monitored(overlay.MonitorConfig{})
			w.form(6)
			w.Sim.CutOneWay(4, 5)
			w.Sim.RunFor(time.Minute)
			oneWay := overlay.Problem{Trouble: overlay.OneWay, Node: peer(4), Other: peer(5)}
			require.Equal(t, []overlay.Alert{{oneWay, false}}, eventsOf[overlay.Alert](w, 1))
			require.NotContains(t, w.Node(4).Neighbours(overlay.Everybody), peer(5))

			w.reach(w.Nodes(), time.Second, w.broadcast(w.Node(4), overlay.Everybody))
			w.Sim.Heal()
			w.Sim.RunFor(15 * time.Second)
			require.Equal(t, []overlay.Alert{{oneWay, false}, {oneWay, true}}, eventsOf[overlay.Alert](w, 1))

			w.shaped(m, 6)
		})
	}
}

func TestMonitorTellsACrashFromALeave(t *testing.T) {
	runEach(t, 2, 0.02, func(t *testing.T, w *world, _ overlay.Membership) {
		w.monitored(overlay.MonitorConfig{})
		w.form(16)
		w.Sim.Calm()
		require.NoError(t, w.Node(16).Leave())
		w.Sim.Crash(9)
		w.Sim.RunFor(40 * time.Second)
		require.Equal(t, []overlay.Alert{{Problem: overlay.Problem{Trouble: overlay.Silent, Node: peer(9)}}}, eventsOf[overlay.Alert](w, 1))
	})
}

func TestOnlyItsMonitorGivesANodeOrders(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{Membership: overlay.Static}, 0, func(t *testing.T, w *world) {
		_ = w.Add()
		n := w.Add()
		_ = w.Add()

		order := func() []overlay.Peer {
			n.Receive(1, overlay.Encode(1, overlay.Message{Kind: overlay.KindRepair, Peer: peer(3)}))
			w.Sim.RunFor(time.Second)
			return n.Neighbours(overlay.Everybody)
		}
		require.Empty(t, order())
		require.NoError(t, n.ReportTo(peer(1)))
		require.Equal(t, []overlay.Peer{peer(3)}, order())
	})
}

func TestSnapshots(t *testing.T) {
	t.Parallel()
	run(t, 1, overlay.Config{}, 0, func(t *testing.T, w *world) {
		w.monitored(overlay.MonitorConfig{Snapshots: 3})
		for range 6 {
			w.Grow(1)
			w.Sim.RunFor(15 * time.Second)
		}

		w.Sim.RunFor(30 * time.Second)
		kept := w.Node(1).Snapshots()
		require.Len(t, kept, 3)
		require.Equal(t, w.Snapshot().Nodes, kept[2].Nodes)

		w.Sim.RunFor(30 * time.Second)
		require.Equal(t, kept, w.Node(1).Snapshots(), "nothing has changed")

		text, err := json.Marshal(kept)
		require.NoError(t, err)
		var read []overlay.Snapshot
		require.NoError(t, json.Unmarshal(text, &read))
		require.Equal(t, kept, read)
		require.Empty(t, read[2].Analyse())
	})
}
