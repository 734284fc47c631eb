package overlay_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// With -long every node is a sender.
func TestHyParViewOf1024Nodes(t *testing.T) {
	t.Parallel()
	const n = 1024
	run(t, 1, overlay.Config{}, 0, func(t *testing.T, w *world) {
		w.form(n)
		senders := 4
		if *long {
			senders = n
		}

		var hops, payloads int
		var slowest [2]time.Duration
		for _, i := range w.Sim.Rand().Perm(n)[:senders] {
			for round := range slowest { // the first builds the tree, and the second uses it
				before, start := w.Stats().Payloads, w.Sim.Now()
				text := w.broadcast(w.Nodes()[i], overlay.Everybody)
				w.reach(w.Nodes(), time.Second, text)
				slowest[round] = max(slowest[round], w.Sim.Now()-start)
				w.Sim.RunFor(150 * time.Millisecond)
				hops, payloads = max(hops, w.hops[text]), max(payloads, w.Stats().Payloads-before)
				delete(w.got, text)
			}
		}

		t.Logf("at most %d hops and %d payloads; the first broadcast takes %v, the second %v", hops, payloads, slowest[0], slowest[1])
		require.LessOrEqual(t, hops, 10)
		require.LessOrEqual(t, float64(payloads), 1.05*(n-1))

		for _, i := range w.Sim.Rand().Perm(n)[:n*3/10+1] {
			w.Sim.Crash(w.Sim.Nodes()[i])
		}

		start := w.Sim.Now()
		w.reach(w.Nodes(), 10*time.Second, w.broadcast(w.random(), overlay.Everybody))
		t.Logf("a broadcast at the moment at which 30 %% die takes %v", w.Sim.Now()-start)
		w.Sim.RunFor(start + 9*time.Second - w.Sim.Now())
		require.True(t, w.Connected())

		w.reach(w.Nodes(), time.Second, w.broadcast(w.random(), overlay.Everybody))
	})
}

// It is not parallel, because it measures the heap. The figure includes the simulator.
func TestNodesAreSmall(t *testing.T) {
	n := 200
	if *long {
		n = 10_000
	}

	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}

	before := heap()
	w := newWorld(t, sim.New(1, overlaytest.SimConfig()), overlay.Config{})
	w.form(n)

	for range 10 {
		text := w.broadcast(w.random(), overlay.Everybody)
		w.reach(w.Nodes(), 2*time.Second, text)
		t.Log(w.hops[text], "hops")
	}

	w.got = nil
	w.events = nil
	each := (heap() - before) / n
	t.Logf("%d nodes of %d bytes", len(w.Nodes()), each)
	require.Less(t, each, 20_000)
}
