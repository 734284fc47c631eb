package flow

import (
	"errors"
	"fmt"
	"maps"

	"google.golang.org/protobuf/encoding/protowire"
)

// Network runs a whole graph in one goroutine, without glitches (intermediate outputs that match no state of the sources). It takes
// numbered batches of the sources. Every node fires (applies its input and emits a change) at the common frontier of its inputs
// (see [Gate]), and its output carries that frontier. The caller of Step decides in which order changes travel; the views at equal
// frontiers do not depend on it. A Network has no I/O and is not safe for concurrent use.
type Network struct {
	graph *Graph
	nodes []*netNode // each after its inputs
	named map[string]*netNode
	edges []*edge
	fired []Fired // the firings since Step or Run last returned
	// brokenAt is the name of the node at which a change was lost, or empty if no change was lost.
	brokenAt string
}

type netNode struct {
	gate *Gate
	out  []*edge
}

// edge connects one node's output to a port of another node.
type edge struct {
	dest  *netNode
	port  int
	queue []Change
}

// Fired is one firing of a node.
type Fired struct {
	Node   string
	Change Change // of the node's output; not to be changed
}

// ErrUnsettled is the error of Network.AppendState while changes are in flight. Call Run first.
var ErrUnsettled = errors.New("flow: changes are on their way in the network; let it run before taking its state")

// NewNetwork returns a network of all nodes of g. All collections are empty, at batch number 0 of every source.
func (g *Graph) NewNetwork() (*Network, error) {
	n := &Network{graph: g, named: make(map[string]*netNode)}
	for _, v := range g.order {
		gate, err := g.NewGate(v.info.Name)
		if err != nil {
			return nil, err
		}

		dest := &netNode{gate: gate}
		n.nodes = append(n.nodes, dest)
		n.named[v.info.Name] = dest

		for port, in := range v.info.Inputs {
			e := &edge{dest: dest, port: port}
			n.edges = append(n.edges, e)
			n.named[in].out = append(n.named[in].out, e)
		}
	}

	return n, nil
}

// Node returns the gate of the node with that name, or nil if there is none. Only read from it.
func (n *Network) Node(name string) *Gate {
	if node, ok := n.named[name]; ok {
		return node.gate
	}
	return nil
}

// Push gives a source its next batch, with its number. The batch is not propagated until Step or Run is called. An empty batch
// counts too. A batch whose number the source has already passed is dropped and counted (Gate.Repeated).
//
// Errors: a *GapError if the number is not the next, a wrapped *BatchError if the bytes are not a batch, and a
// wrapped *WeightError if weights are out of range; nothing has changed then. A broken network returns ErrBroken,
// wrapped (see Run).
func (n *Network) Push(source string, number uint64, batch []byte) error {
	if err := n.checkIntact(); err != nil {
		return err
	}

	node, ok := n.named[source]
	if !ok || len(node.gate.op.node.Inputs) > 0 {
		return fmt.Errorf("flow: the network has no source %q", source)
	}
	if number == 0 {
		return fmt.Errorf("flow: source %q: numbers begin at 1", source)
	}

	return n.feedNode(node, 0, Change{Frontier{source: number - 1}, Frontier{source: number}, batch})
}

// checkIntact returns ErrBroken, wrapped, when a change was lost.
func (n *Network) checkIntact() error {
	if n.brokenAt == "" {
		return nil
	}
	return fmt.Errorf("flow: the network lost a change at node %q: %w", n.brokenAt, ErrBroken)
}

// deliver removes the oldest change from an edge and gives it to the destination node. If that node refuses the change or panics,
// the change is lost and the network is broken.
func (n *Network) deliver(e *edge) error {
	c := e.queue[0]
	e.queue = e.queue[1:]
	n.brokenAt = e.dest.gate.op.node.Name

	if err := n.feedNode(e.dest, e.port, c); err != nil {
		return err
	}

	n.brokenAt = ""
	return nil
}

func (n *Network) feedNode(node *netNode, port int, c Change) error {
	out, fired, err := node.gate.Take(port, c)
	if err != nil || !fired {
		return err
	}

	for _, e := range node.out {
		e.queue = append(e.queue, out)
	}

	n.fired = append(n.fired, Fired{node.gate.op.node.Name, out})
	return nil
}

// Pending returns the number of edges on which changes are in flight.
func (n *Network) Pending() int {
	count := 0
	for _, e := range n.edges {
		if len(e.queue) > 0 {
			count++
		}
	}

	return count
}

// Step delivers the oldest change of the i-th edge that has changes in flight (see Pending). It returns which nodes fired since
// the last Step or Run, in order. It returns an error if there is no edge i. Other errors and panics are those of Run.
func (n *Network) Step(i int) ([]Fired, error) {
	if err := n.checkIntact(); err != nil {
		return n.takeFired(), err
	}

	pending := 0
	for _, e := range n.edges {
		if len(e.queue) == 0 {
			continue
		}

		if pending == i {
			err := n.deliver(e)
			return n.takeFired(), err
		}
		pending++
	}

	return nil, fmt.Errorf("flow: Step asks for pending edge number %d of %d", i, pending)
}

// Run delivers all changes, and returns which nodes fired since the last Step or Run, in order. Afterwards every
// node has reached the batch numbers that were pushed to its sources, and nothing waits.
//
// The network breaks if a node refuses its input (an error that wraps a *WeightError or a *BatchError), or if a function of a
// node panics (Run then panics with a *Panicked). Its contents may then be inconsistent, and every method except Restore returns
// ErrBroken, wrapped. Create a new network and push everything again, or Restore a state.
func (n *Network) Run() ([]Fired, error) {
	if err := n.checkIntact(); err != nil {
		return n.takeFired(), err
	}

	// Edges are in the order of their destination nodes, so one pass is enough.
	for _, e := range n.edges {
		for len(e.queue) > 0 {
			if err := n.deliver(e); err != nil {
				return n.takeFired(), err
			}
		}

		e.queue = nil
	}

	return n.takeFired(), nil
}

// takeFired returns the recorded firings and clears the list.
func (n *Network) takeFired() []Fired {
	fired := n.fired
	n.fired = nil
	return fired
}

// On the wire, the state of a network lists the nodes in the order of Graph.Nodes. number is the last batch number of a source,
// and 0 for other nodes.
//
//pb:message Network - 1=version,type=uint32 2=node,type=[]Node
//pb:message Node - 1=number,type=uint64 2=state,type=State

// AppendState appends the state of every node to b. Equal states give equal bytes. Errors: ErrUnsettled while changes are in
// flight, and ErrBroken, wrapped, after a change was lost.
func (n *Network) AppendState(b []byte) ([]byte, error) {
	if err := n.checkIntact(); err != nil {
		return b, err
	}
	if n.Pending() > 0 {
		return b, ErrUnsettled
	}

	encoded := protowire.AppendTag(nil, 1, protowire.VarintType)
	encoded = protowire.AppendVarint(encoded, stateVersion)
	for _, node := range n.nodes {
		info := node.gate.op.node
		number := uint64(0)
		if len(info.Inputs) == 0 {
			number = node.gate.frontier[info.Name]
		}

		state, err := node.gate.op.AppendState(nil)
		if err != nil {
			return b, err
		}

		field := protowire.AppendTag(nil, 1, protowire.VarintType)
		field = protowire.AppendVarint(field, number)
		field = protowire.AppendTag(field, 2, protowire.BytesType)
		field = protowire.AppendBytes(field, state)
		encoded = protowire.AppendTag(encoded, 2, protowire.BytesType)
		encoded = protowire.AppendBytes(encoded, field)
	}

	return append(b, encoded...), nil
}

// Restore replaces everything that n holds by a state that AppendState produced. It also repairs a broken network. It refuses a
// state that is malformed, or that another graph or a different version of its code produced, with a *StateError; nothing has
// changed then.
func (n *Network) Restore(state []byte) error {
	r := reader{b: state}
	if v := r.varint(1); v != stateVersion {
		r.fail(fmt.Sprintf("its version is %d, not %d", v, stateVersion))
	}

	next, err := n.graph.NewNetwork()
	if err != nil {
		return err
	}

	for _, node := range next.nodes {
		if err := next.restoreNode(&r, node); err != nil {
			return err
		}
	}

	if r.more() {
		r.fail("more follows than the nodes of this graph")
	}

	if r.problem != "" {
		return r.stateError("")
	}

	next.fired = n.fired
	*n = *next
	return nil
}

// restoreNode reads the state of one node, whose inputs have already been restored.
func (n *Network) restoreNode(r *reader, node *netNode) error {
	field := r.bytes(2)
	if r.problem != "" {
		return r.stateError("")
	}

	gate := node.gate
	in := reader{b: field}
	number := in.varint(1)
	state := in.bytes(2)

	if in.more() {
		in.fail("more follows than a node")
	}

	isSource := len(gate.op.node.Inputs) == 0
	if !isSource && number != 0 {
		in.fail("a node that is not a source has a number")
	}

	if in.problem != "" {
		return in.stateError(gate.op.node.Name)
	}
	if err := gate.op.Restore(state); err != nil {
		return err
	}

	if isSource {
		gate.frontier = Frontier{gate.op.node.Name: number}
		gate.ports[0].applied = maps.Clone(gate.frontier)
		return nil
	}

	// Only sources have their numbers saved. Nothing was in flight, so each other node has reached the frontiers of its inputs.
	for i, input := range gate.op.node.Inputs {
		gate.ports[i].applied = maps.Clone(n.named[input].gate.frontier)
		maps.Copy(gate.frontier, gate.ports[i].applied)
	}

	return nil
}
