package synccount

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has the simulation that silos and the published algorithms share. simulate gives each node of an overlay one
// update a second, runs until all states are equal, and returns what the nodes have sent.

// overlay lists the neighbours of each node. Nodes are counted from 0.
type overlay [][]int

// fullMesh is the overlay of silos: each is a neighbour of all others.
func fullMesh(nodes int) overlay {
	o := make(overlay, nodes)
	for i := range nodes * nodes {
		if node, other := i/nodes, i%nodes; node != other {
			o[node] = append(o[node], other)
		}
	}

	return o
}

// sharedOverlay reads one of the overlays that lie beside the repository.
func sharedOverlay(name string) (overlay, error) {
	root, err := report.ModuleRoot()
	if err != nil {
		return nil, err
	}
	return readOverlay(filepath.Join(root, "..", "shared", "data", "overlays.json"), name)
}

// readOverlay reads one of the overlays of a JSON file.
func readOverlay(file, name string) (overlay, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("the overlays must be beside the repository: %w", err)
	}

	var all map[string]overlay
	if err := json.Unmarshal(b, &all); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}

	o := all[name]
	if len(o) == 0 {
		return nil, fmt.Errorf("%s has no overlay %q", file, name)
	}

	for node, neighbours := range o {
		for _, n := range neighbours {
			if n < 0 || n >= len(o) || !slices.Contains(o[n], node) {
				return nil, fmt.Errorf("%s: in %s, node %d has the neighbour %d, which has no link back", file, name, node, n)
			}
		}
	}

	return o, nil
}

// network is where a workload runs.
type network struct {
	overlay overlay
	faults  float64 // the share of messages that are lost, and of those that arrive twice
	seed    uint64
	linger  time.Duration // for how long counting goes on when all nodes have everything
}

// traffic is what all nodes sent, lost messages included.
type traffic struct {
	entries  int // elements of sets, rows of counters, or entries of maps
	least    int // entries, if each reached each other node once
	messages int

	// Of silos only.
	metadata                                       int // bytes beside the deltas
	announcements                                  int
	carrying, announcing, acks, notes, comparisons int // messages, each counted once, under the first that fits
}

// nodeEnv is what a node is given to synchronise its state with messages of type M.
type nodeEnv[L, M any] struct {
	*sim.Env[M]
	codec      crdt.Codec[L]
	state      L
	neighbours []machine.NodeID
	sent       *traffic
}

// node synchronises a state with its neighbours.
type node[L, M any] interface {
	sim.Handler[M]
	// wrote takes the delta of an update that the node's state holds already.
	wrote(delta L)
}

// convergeWithin is how long a simulation may run after the last update.
const convergeWithin = 2 * time.Minute

var errDiverged = errors.New("a node lacks some updates")

// simulate runs a workload until every node's state is the join of all updates.
func simulate[L crdt.Lattice[L], M any](w workload[L], net network, start func(nodeEnv[L, M]) node[L, M]) (sent traffic, err error) {
	s := sim.New(net.seed, sim.Config[M]{Loss: net.faults, Duplicate: net.faults})
	want := crdt.EmptyState(w.codec)
	var states []L
	for i, neighbours := range net.overlay {
		p := nodeEnv[L, M]{codec: w.codec, state: crdt.EmptyState(w.codec), sent: &sent}
		for _, n := range neighbours {
			p.neighbours = append(p.neighbours, machine.NodeID(n+1))
		}

		states = append(states, p.state)
		s.AddNode(machine.NodeID(i+1), func(env *sim.Env[M]) sim.Handler[M] {
			p.Env = env
			node := start(p)
			first := p.phase()
			for n := range w.updates {
				env.After(first+time.Duration(n)*time.Second, func() {
					delta := w.update(p.state, i, len(net.overlay), n)
					want.Join(delta)
					sent.least += delta.Size() * (len(net.overlay) - 1)
					node.wrote(delta)
				})
			}

			return node
		})
	}

	s.RunFor(time.Duration(w.updates) * time.Second)
	lacks := func(state L) bool { return !state.Equal(want) }
	if !s.RunUntil(func() bool { return !slices.ContainsFunc(states, lacks) }, convergeWithin) {
		return traffic{}, fmt.Errorf("seed %d: %w after %v", net.seed, errDiverged, s.Now())
	}

	s.RunFor(net.linger)
	sent.messages = s.Counts().Sent.Messages
	return sent, nil
}

// phase returns a random part of a second: the clocks of nodes do not tick together.
func (p nodeEnv[L, M]) phase() time.Duration {
	return time.Duration(p.Rand().Int64N(int64(time.Second)))
}
