package trial

import (
	"context"
	"runtime"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// simulation is the nodes of a run in virtual time. A message takes 1 to 10 ms.
type simulation struct {
	cluster  *overlaytest.Cluster
	nodes    []node
	baseline int // of the heap; 0 if memory is not measured
}

type simulated struct{ *overlaytest.Node }

func (s simulated) now() time.Duration              { return s.Env.Now() }
func (s simulated) after(d time.Duration, f func()) { s.Env.After(d, f) }

func simulate(s Setting, o Options) *simulation {
	w := &simulation{}
	if o.Memory {
		runtime.GC() // pools need two collections to let go of what earlier runs have left
		w.baseline = liveHeap()
	}
	network := overlaytest.SimConfig()
	network.Loss, network.Trace, network.MaxEvents = s.Loss/100, 1, 1<<31-1
	w.cluster = overlaytest.New(sim.New(s.Seed, network), s.overlayConfig(0))
	w.cluster.OnStart = func(n *overlaytest.Node) {
		w.nodes = append(w.nodes, newNode(s, len(w.nodes), o.Wines, simulated{n}))
	}
	w.cluster.OnEvent = func(n *overlaytest.Node, e overlay.Event) { w.nodes[n.ID()-1].handle(e) }
	for index := range s.Nodes {
		var contacts []machine.NodeID
		for _, c := range s.contacts(index) {
			contacts = append(contacts, machine.NodeID(c+1))
		}
		w.cluster.Add(contacts...)
	}
	return w
}

func (w *simulation) now() time.Duration { return w.cluster.Sim.Now() }

func (w *simulation) wait(ctx context.Context, d time.Duration) error {
	w.cluster.Sim.RunFor(d)
	return context.Cause(ctx)
}

func (w *simulation) connected(context.Context) (bool, error) { return w.cluster.Connected(), nil }
func (w *simulation) over(context.Context) (bool, error)      { return w.nodes[0].over(), nil }

func (w *simulation) start(context.Context) error {
	for _, n := range w.nodes {
		n.start()
	}
	return nil
}

func (w *simulation) read(_ context.Context, final bool) ([]reading, error) {
	readings := make([]reading, len(w.nodes))
	for i, n := range w.nodes {
		readings[i] = n.read(final)
	}
	return readings, nil
}

func (w *simulation) memory() int {
	if w.baseline == 0 {
		return 0
	}
	heap := liveHeap()
	return (heap - w.baseline) / len(w.nodes) // after the measurement, so that the nodes live through it
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
