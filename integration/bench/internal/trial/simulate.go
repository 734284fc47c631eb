package trial

import (
	"context"
	"runtime"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/mesh/meshtest"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// simulation is the nodes of a run in virtual time. A message takes 1 to 10 ms.
type simulation struct {
	mesh     *meshtest.Mesh
	nodes    []*node
	baseline int // of the heap; 0 if memory is not measured
}

type simulated struct{ *meshtest.Mesh }

func (s simulated) now() time.Time                  { return s.Now() }
func (s simulated) after(d time.Duration, f func()) { s.Overlay.Sim.After(d, f) }

func simulate(s Setting, o Options) *simulation {
	w := &simulation{}
	if o.Memory {
		runtime.GC() // pools need two collections to let go of what earlier runs have left
		w.baseline = liveHeap()
	}

	network := overlaytest.SimConfig()
	network.Loss = s.Loss / 100
	network.Trace = 1
	network.MaxEvents = 1<<31 - 1

	w.mesh = meshtest.New(sim.New(s.Seed, network), s.meshConfig(0))
	for index := range s.Nodes {
		var contacts []machine.NodeID
		for _, c := range s.contacts(index) {
			contacts = append(contacts, machine.NodeID(c+1))
		}
		w.nodes = append(w.nodes, newNode(s, index, o.Wines, w.mesh.Node(w.mesh.Add(contacts...)), simulated{w.mesh}))
	}

	return w
}

func (w *simulation) now() time.Duration { return w.mesh.Overlay.Sim.Now() }

func (w *simulation) wait(ctx context.Context, d time.Duration) error {
	w.mesh.Overlay.Sim.RunFor(d)
	return context.Cause(ctx)
}

func (w *simulation) connected(context.Context) (bool, error) { return w.mesh.Overlay.Connected(), nil }

func (w *simulation) over(context.Context) (bool, error) { return w.nodes[0].figures.Over, nil }

func (w *simulation) start(ctx context.Context) error {
	for _, n := range w.nodes {
		n.start(ctx)
	}
	return nil
}

func (w *simulation) read(ctx context.Context) ([]reading, error) {
	readings := make([]reading, len(w.nodes))
	for i, n := range w.nodes {
		readings[i] = n.read(ctx)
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
