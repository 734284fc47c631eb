package derive

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// plan is how a device computes a view.
type plan struct {
	graph   *flow.Graph // the view and all that is before it
	node    flow.NodeInfo
	sources []wire.ID
}

// planOf returns nil if a source of the view is a family or an index, or if kinds lack a part of its graph.
func planOf(kinds map[string]wire.Kind, node string) *plan {
	p := &plan{graph: follow.GraphOf(kinds, node)}
	if p.graph == nil {
		return nil
	}
	for _, n := range p.graph.Nodes() {
		if p.node = n; len(n.Inputs) > 0 { // the view is the last
			continue
		}
		v := kinds[n.Source].Variable()
		if v == nil || v.Family || v.NewFeed == nil {
			return nil
		}
		if _, ok := v.NewFeed().(flow.ReplacingFeed); !ok {
			return nil
		}
		p.sources = append(p.sources, wire.NewID(n.Source, ""))
	}
	return p
}

// network computes one view from the node's variables.
type network struct {
	plan    *plan
	sources []*source
	running *flow.Network // nil at first, and after a failure
	failure error
}

type source struct {
	id      wire.ID
	lattice wire.Lattice
	feed    flow.ReplacingFeed
	at      wire.Tail
	number  uint64 // of the last batch
}

func newNetwork(p *plan, kinds map[string]wire.Kind) *network {
	n := &network{plan: p}
	for _, id := range p.sources {
		v := kinds[id.Kind()].Variable()
		n.sources = append(n.sources, &source{id: id, lattice: v.Lattice, feed: v.NewFeed().(flow.ReplacingFeed)})
	}
	return n
}

// pull feeds the sources what is new, and returns a batch for each. After an error, or if a source is not held, the network is
// of no use any more.
func (n *network) pull(from Node) (batches [][]byte, held bool, err error) {
	for _, s := range n.sources {
		s.at.Novelties, s.at.Reset = nil, false
		state, held := from.Pull(s.id, &s.at)
		if !held {
			return nil, false, nil
		}
		batch, err := s.take(state)
		if err != nil {
			return nil, true, fmt.Errorf("source %s: %w", s.id, err)
		}
		batches = append(batches, batch)
	}
	return batches, true, nil
}

func (s *source) take(state []byte) ([]byte, error) {
	if s.at.Reset {
		if len(state) == 0 {
			state = s.lattice.New().State()
		}
		return s.feed.Replace("", state)
	}
	batches := make([][]byte, len(s.at.Novelties))
	for i, delta := range s.at.Novelties {
		var err error
		if batches[i], err = s.feed.Join("", delta); err != nil {
			return nil, err
		}
	}
	return follow.Sum(batches)
}

// run gives the operators the batches of pull, and returns the change of the view. If whole, that is all of the view instead.
// After a failure, the operators start again from the feeds when a source has changed.
func (n *network) run(batches [][]byte) (change []byte, whole bool, err error) {
	if !slices.ContainsFunc(batches, func(b []byte) bool { return len(b) > 0 }) && (n.running != nil || n.failure != nil) {
		return nil, false, n.failure
	}
	defer func() {
		if p := recover(); p != nil {
			err = follow.Panicked(n.plan.node, p)
		}
		if n.failure = err; err != nil {
			n.running = nil
		}
	}()
	if whole = n.running == nil; whole {
		if n.running, err = n.plan.graph.NewNetwork(); err != nil {
			return nil, false, err
		}
		for i, s := range n.sources {
			if s.number = 0; n.failure != nil {
				batches[i] = slices.Concat(slices.Collect(s.feed.Snapshot(0))...)
			}
		}
	}
	change, err = n.push(batches)
	return change, whole, err
}

func (n *network) push(batches [][]byte) ([]byte, error) {
	for i, s := range n.sources {
		if len(batches[i]) == 0 {
			continue
		}
		s.number++
		if err := n.running.Push(s.id.Kind(), s.number, batches[i]); err != nil {
			return nil, err
		}
	}
	fired, err := n.running.Run()
	if err != nil {
		return nil, err
	}
	var changes [][]byte
	for _, f := range fired {
		if f.Node == n.plan.node.Name {
			changes = append(changes, f.Change.Batch)
		}
	}
	return follow.Sum(changes)
}

// page answers a query. The network is running.
func (n *network) page(q *wire.Query) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = follow.Panicked(n.plan.node, p)
		}
	}()
	q.Entries, q.More = nil, false
	q.Total, err = n.running.Node(n.plan.node.Name).Operator().Page(q.From, q.After, func(entry []byte) bool {
		if q.More = len(q.Entries) >= max(1, q.Size); !q.More {
			q.Entries = append(q.Entries, entry)
		}
		return !q.More
	})
	return err
}
