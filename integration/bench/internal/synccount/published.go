package synccount

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/crdt"
)

// This file implements the five algorithms of Enes et al., whose paper workload.go cites, as nodes of the simulation. BP
// stands for avoiding back-propagation, and RR for removing redundant state.

// algorithm is one of those that the paper compares. Each sends to every neighbour once a second.
type algorithm struct {
	name     string
	whole    bool // it sends its state; the others send the deltas that the neighbour has not acknowledged
	notBack  bool // BP: a delta is not sent back to the neighbour that it came from
	onlyNews bool // RR: only the novelty of a delta is sent on
}

var (
	best       = algorithm{name: "BP + RR", notBack: true, onlyNews: true}
	algorithms = [...]algorithm{{name: "state", whole: true}, {name: "classic delta"}, {name: "BP", notBack: true}, {name: "RR", onlyNews: true}, best}
)

// gossip is a delta that covers its sender's buffer up to a position, or the acknowledgement of that.
type gossip[L any] struct {
	delta L
	upTo  int
	ack   bool
}

// buffered is a delta, and the node that it came from.
type buffered[L any] struct {
	delta L
	from  machine.NodeID
}

// gossiper is a node that runs a published algorithm.
type gossiper[L crdt.Lattice[L]] struct {
	nodeEnv[L, gossip[L]]
	algorithm
	buffer []buffered[L]
	acked  map[machine.NodeID]int // positions in buffer
}

// published returns what a published algorithm sends.
func (w workload[L]) published(net network, a algorithm) (traffic, error) {
	return simulate(w, net, func(p nodeEnv[L, gossip[L]]) node[L, gossip[L]] {
		g := &gossiper[L]{nodeEnv: p, algorithm: a, acked: map[machine.NodeID]int{}}
		p.After(p.phase(), g.round)
		return g
	})
}

func (g *gossiper[L]) wrote(delta L) { g.buffer = append(g.buffer, buffered[L]{delta, g.ID()}) }

func (g *gossiper[L]) round() {
	g.After(time.Second, g.round)
	done := len(g.buffer)
	for _, to := range g.neighbours {
		if delta := g.owed(to); !delta.IsEmpty() {
			g.sent.entries += delta.Size()
			g.Send(to, gossip[L]{delta: delta, upTo: len(g.buffer)})
		}
		done = min(done, g.acked[to])
	}

	clear(g.buffer[:done])
}

// owed returns what a neighbour is sent now.
func (g *gossiper[L]) owed(to machine.NodeID) L {
	if g.whole {
		return g.state.Clone()
	}

	delta := crdt.EmptyState(g.codec)
	for _, b := range g.buffer[g.acked[to]:] {
		if !g.notBack || b.from != to {
			delta.Join(b.delta)
		}
	}

	return delta
}

// Receive implements sim.Handler.
func (g *gossiper[L]) Receive(from machine.NodeID, m gossip[L]) {
	if m.ack {
		g.acked[from] = max(g.acked[from], m.upTo)
		return
	}

	novelty := g.state.Join(m.delta)
	if g.whole {
		return
	}

	g.Send(from, gossip[L]{upTo: m.upTo, ack: true})
	switch {
	case novelty.IsEmpty():
	case g.onlyNews:
		g.buffer = append(g.buffer, buffered[L]{novelty, from})
	default:
		g.buffer = append(g.buffer, buffered[L]{m.delta, from})
	}
}
