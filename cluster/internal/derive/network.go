package derive

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file runs the operators of one view (a network), for view.go and local.go, under their locks. pull asks the node for the new
// deltas of each source variable, and has a feed (flow.ReplacingFeed) turn them into a batch of added and removed elements. run
// pushes those batches through the operators, and returns the change of the view.
//
// There are two kinds of failures. After an error of pull, a feed may have missed a delta, so the caller drops the whole network.
// After an error of run the feeds are intact. So run drops only the operators, and later rebuilds them from the feeds.

// plan describes how a device computes a view.
type plan struct {
	graph   *flow.Graph // the view and everything upstream of it
	node    flow.NodeInfo
	sources []wire.ID
}

// planOf returns nil if the view cannot be computed here: a source is an index, or is a family while families is false, or kinds
// lacks a part of the graph. Each source also needs a flow.ReplacingFeed, because a pull may replace a state and not only add to
// it.
func planOf(kinds map[string]wire.Kind, viewName string, families bool) *plan {
	p := &plan{graph: follow.GraphOf(kinds, viewName)}
	if p.graph == nil {
		return nil
	}

	for _, n := range p.graph.Nodes() {
		p.node = n
		if len(n.Inputs) > 0 { // p.node ends as the last node, which is the view. Only sources have no inputs.
			continue
		}

		v := kinds[n.Source].Variable()
		if v == nil || v.Family && !families || v.NewFeed == nil {
			return nil
		}
		if _, ok := v.NewFeed().(flow.ReplacingFeed); !ok {
			return nil
		}

		p.sources = append(p.sources, wire.NewID(n.Source, ""))
	}

	return p
}

func (p *plan) wrapError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("view %s: %w", p.node.Name, err)
}

// network computes one view from the node's variables.
type network struct {
	plan    *plan
	sources []*source
	running *flow.Network // nil initially, and after a failure
	failure error
}

// source is one input of a network: a single variable, or all held variables of a family.
type source struct {
	id          wire.ID
	lattice     wire.Lattice
	feed        flow.ReplacingFeed
	family      bool
	generation  uint64                // for a family: Families.Whole at the time of begin. A different number means that some variable has not been held since
	tails       map[string]*wire.Tail // by key: the feed's position in each variable's list of recent deltas
	batchNumber uint64                // the number of the last batch
}

func newNetwork(p *plan, kinds map[string]wire.Kind) *network {
	n := &network{plan: p}
	for _, id := range p.sources {
		v := kinds[id.Kind()].Variable()
		n.sources = append(n.sources, &source{
			id:      id,
			family:  v.Family,
			tails:   map[string]*wire.Tail{},
			lattice: v.Lattice,
			feed:    v.NewFeed().(flow.ReplacingFeed),
		})
	}

	return n
}

// begin reports whether all sources are held, and returns the members of the sources that are families.
func (n *network) begin(h *Host) (members []wire.ID, held bool) {
	for _, s := range n.sources {
		kind := s.id.Kind()
		if !s.family {
			if len(h.sources.Held(kind)) == 0 {
				return nil, false
			}
			continue
		}

		s.generation = h.families.Whole(kind)
		if s.generation == 0 {
			return nil, false
		}

		for _, key := range h.sources.Held(kind) {
			members = append(members, wire.NewID(kind, key))
		}
	}

	return members, true
}

// interrupted reports whether the node has released part of a family since begin.
func (n *network) interrupted(f Families) bool {
	for _, s := range n.sources {
		if s.family && f.Whole(s.id.Kind()) != s.generation {
			return true
		}
	}

	return false
}

// pull feeds the new deltas to the sources, and returns a batch for each source. In families it looks only at the changed
// variables. After an error, or if a source is not held, the network must be discarded.
func (n *network) pull(puller Puller, changed []wire.ID) (batches [][]byte, held bool, err error) {
	for _, s := range n.sources {
		ids := changed
		if !s.family {
			ids = []wire.ID{s.id}
		}

		var parts [][]byte
		for _, id := range ids {
			if id.Kind() != s.id.Kind() {
				continue
			}

			parts, held, err = s.pull(puller, id, parts)
			if err != nil {
				return nil, true, fmt.Errorf("source %s: %w", id, err)
			} else if !held {
				return nil, false, nil
			}
		}

		batch, err := follow.Sum(parts)
		if err != nil {
			return nil, true, fmt.Errorf("source %s: %w", s.id, err)
		}

		batches = append(batches, batch)
	}

	return batches, true, nil
}

// pull appends the changes of one variable to batches.
func (s *source) pull(puller Puller, id wire.ID, batches [][]byte) (_ [][]byte, held bool, err error) {
	tail := s.tails[id.Key()]
	if tail == nil {
		tail = &wire.Tail{}
		s.tails[id.Key()] = tail
	}

	state, held := puller.Pull(id, tail)
	deltas := tail.Novelties
	reset := tail.Reset
	tail.Novelties = nil
	tail.Reset = false

	if !held {
		return nil, false, nil
	}

	if reset {
		if len(state) == 0 {
			state = s.lattice.New().State()
		}
		batch, err := s.feed.Replace(id.Key(), state)
		return append(batches, batch), true, err
	}

	for _, delta := range deltas {
		batch, err := s.feed.Join(id.Key(), delta)
		if err != nil {
			return nil, true, err
		}
		batches = append(batches, batch)
	}

	return batches, true, nil
}

// run passes the batches from pull to the operators, and returns the change of the view. If whole is true, change is the entire
// view instead. After a failure, the operators are rebuilt from the feeds as soon as a source has changed.
func (n *network) run(batches [][]byte) (change []byte, whole bool, err error) {
	if !slices.ContainsFunc(batches, func(b []byte) bool { return len(b) > 0 }) && (n.running != nil || n.failure != nil) {
		return nil, false, n.failure
	}

	defer func() {
		if p := recover(); p != nil {
			err = follow.Panicked(n.plan.node, p)
		}

		n.failure = err
		if err != nil {
			n.running = nil
		}
	}()

	whole = n.running == nil
	if whole {
		n.running, err = n.plan.graph.NewNetwork()
		if err != nil {
			return nil, false, err
		}

		for i, s := range n.sources {
			// New operators need all elements. The first pull returns them. After a failure they come from the feed's snapshot,
			// which includes the changes of this pull. Without a limit (0), a snapshot is a single batch.
			s.batchNumber = 0
			if n.failure != nil {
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

		s.batchNumber++
		if err := n.running.Push(s.id.Kind(), s.batchNumber, batches[i]); err != nil {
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

// page answers a query. The network must be running.
func (n *network) page(q *wire.Query) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = follow.Panicked(n.plan.node, p)
		}
	}()

	q.Entries = nil
	q.More = false
	q.Total, err = n.running.Node(n.plan.node.Name).Operator().Page(q.From, q.After, func(entry []byte) bool {
		q.More = len(q.Entries) >= max(1, q.Size)
		if !q.More {
			q.Entries = append(q.Entries, entry)
		}
		return !q.More
	})

	return err
}
