package flow

import (
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// Gate makes one operator fire (apply its input and emit a change) only at a common frontier, where its inputs agree on the batch
// number of each source that they share (see [Frontier]). If two paths from one source meet again, one of them may be ahead, and
// the output would show a state that never existed. So changes of an input wait until all inputs that depend on the same source can
// reach the same batch number of that source. They are then applied as one. The view at frontier F is the operator applied to the
// inputs at F. The price is that the output is as late as the slowest path.
//
// A Gate has no I/O and is not safe for concurrent use.
type Gate struct {
	op       *Operator
	frontier Frontier
	ports    []port
	repeated int64
	broken   bool // a change was only partly applied

	eager faults.Switch // in tests: fire without waiting
}

// port is one input of a gate.
type port struct {
	applied Frontier // the frontier of the changes that have been applied
	waiting []Change // accepted but not yet applied; each begins where the previous one ends
}

// frontierAfter returns the frontier that the port has once n of the waiting changes are applied.
func (p *port) frontierAfter(n int) Frontier {
	if n == 0 {
		return p.applied
	}
	return p.waiting[n-1].To
}

// NewGate returns a gate with a new operator for the node with that name. Its inputs are empty, at batch number 0 of every
// source. A source has one port, its feed, whose frontier is the source itself.
func (g *Graph) NewGate(name string) (*Gate, error) {
	op, err := g.New(name)
	if err != nil {
		return nil, err
	}

	gate := &Gate{op: op, frontier: g.initialFrontier(name)}
	if len(op.node.Inputs) == 0 {
		gate.ports = []port{{applied: maps.Clone(gate.frontier)}}
	}

	for _, in := range op.node.Inputs {
		gate.ports = append(gate.ports, port{applied: g.initialFrontier(in)})
	}

	return gate, nil
}

// initialFrontier returns the frontier of the named node before any change.
func (g *Graph) initialFrontier(name string) Frontier {
	f := make(Frontier)
	seen := make(map[string]bool)
	var visit func(name string)
	visit = func(name string) {
		if seen[name] {
			return
		}

		seen[name] = true
		inputs := g.named[name].info.Inputs
		if len(inputs) == 0 {
			f[name] = 0
		}

		for _, in := range inputs {
			visit(in)
		}
	}

	visit(name)
	return f
}

// Operator returns the gate's operator. Only read from it.
func (g *Gate) Operator() *Operator { return g.op }

// Frontier returns the frontier of the output. Do not change it.
func (g *Gate) Frontier() Frontier { return g.frontier }

// Waiting returns how many changes wait for changes of other inputs.
func (g *Gate) Waiting() int {
	n := 0
	for i := range g.ports {
		n += len(g.ports[i].waiting)
	}
	return n
}

// Repeated returns how many changes were dropped as duplicates.
func (g *Gate) Repeated() int64 { return g.repeated }

// Take accepts a change of the input at portIndex. If the operator fires, Take returns the change of the output, and fired is
// true even if that change is empty. A duplicate of a change that was already accepted is dropped. Do not alter the change
// afterwards.
//
// Errors: a *GapError, an error that wraps a *BatchError or a *WeightError, or an error that reports that the change does not
// belong to this input. Nothing has changed in those cases. The gate is broken if it applies several changes as one and any but
// the first is refused, and after a panic of the operator (Panicked). Every further Take then returns ErrBroken, wrapped.
//
// Take costs what Operator.Apply costs, and O(waiting changes · sources).
func (g *Gate) Take(portIndex int, c Change) (out Change, fired bool, err error) {
	if portIndex < 0 || portIndex >= len(g.ports) {
		return Change{}, false, noPortError(g.op.node.Name, portIndex, len(g.ports))
	}
	if g.broken {
		return Change{}, false, fmt.Errorf("flow: node %q: %w", g.op.node.Name, ErrBroken)
	}

	p := &g.ports[portIndex]
	reached := p.frontierAfter(len(p.waiting))
	if !sameSources(c.From, reached) || !sameSources(c.To, reached) || !c.To.Covers(c.From) {
		return Change{}, false, fmt.Errorf("flow: node %q, port %d: a change from %v to %v does not belong to this input, whose frontier is %v",
			g.op.node.Name, portIndex, c.From, c.To, reached)
	}

	if reached.Covers(c.To) {
		g.repeated++
		return Change{}, false, nil
	}

	if !maps.Equal(c.From, reached) {
		return Change{}, false, &GapError{Node: g.op.node.Name, Port: portIndex, Held: maps.Clone(reached), From: c.From, To: c.To}
	}

	// Validate the change now, so that an invalid change is never queued ahead of valid ones. With one port, nothing is queued.
	if len(g.ports) > 1 {
		if err := g.op.engine.check(portIndex, c.Batch); err != nil {
			return Change{}, false, fmt.Errorf("flow: node %q, port %d: %w", g.op.node.Name, portIndex, err)
		}
	}

	p.waiting = append(p.waiting, c)
	out, fired, err = g.fire()

	// fire has applied nothing, so remove the change from the queue again.
	if err != nil && !g.broken {
		p.waiting = p.waiting[:len(p.waiting)-1]
	}

	return out, fired, err
}

func sameSources(f, g Frontier) bool {
	if len(f) != len(g) {
		return false
	}

	for source := range g {
		if _, ok := f[source]; !ok {
			return false
		}
	}

	return true
}

// fire applies all waiting changes that lead to a common frontier. After an error, either nothing was applied or the gate is
// broken (see ErrBroken).
func (g *Gate) fire() (out Change, fired bool, err error) {
	counts := g.applicableCounts()
	if !slices.ContainsFunc(counts, func(n int) bool { return n > 0 }) {
		return Change{}, false, nil
	}

	out = Change{From: g.frontier, To: make(Frontier, len(g.frontier))}
	var batches [][]byte
	applied := 0
	g.broken = true // stays set if the operator panics
	for i, n := range counts {
		p := &g.ports[i]
		for _, c := range p.waiting[:n] {
			batch, err := g.op.Apply(i, c.Batch)
			if err != nil {
				g.broken = applied > 0
				return Change{}, false, err
			}

			applied++
			if len(batch) > 0 {
				batches = append(batches, batch)
			}
		}

		p.applied = p.frontierAfter(n)
		p.waiting = slices.Delete(p.waiting, 0, n)

		for source, number := range p.applied {
			out.To[source] = max(out.To[source], number)
		}
	}

	out.Batch, err = sumBatches(batches)
	if err != nil {
		return Change{}, false, fmt.Errorf("flow: node %q: its own output: %w", g.op.node.Name, err)
	}

	g.frontier = out.To
	g.broken = false
	return out, true, nil
}

// applicableCounts returns how many waiting changes to apply from each port: as many as possible, such that all ports then agree
// on the number of every source that they share. It starts with all changes, and repeatedly drops the last change of a port that
// is ahead, until no port is ahead.
//
// There is one greatest choice: frontiers only grow, so the maximum of two valid choices, port by port, is valid too. Applying no
// changes is always valid, because the ports agree on what they have applied.
func (g *Gate) applicableCounts() []int {
	counts := make([]int, len(g.ports))
	for i := range counts {
		counts[i] = len(g.ports[i].waiting)
	}

	if g.eager.On() {
		return counts
	}

	for dropped := true; dropped; {
		dropped = false
		minFrontier := maps.Clone(g.ports[0].frontierAfter(counts[0]))
		for i := range g.ports {
			for source, n := range g.ports[i].frontierAfter(counts[i]) {
				if m, ok := minFrontier[source]; !ok || n < m {
					minFrontier[source] = n
				}
			}
		}

		for i := range g.ports {
			for counts[i] > 0 && !minFrontier.Covers(g.ports[i].frontierAfter(counts[i])) {
				counts[i]--
				dropped = true
			}
		}
	}

	return counts
}

// sumBatches returns the canonical batch of the sum of batches, or nil if all weights cancel out.
func sumBatches(batches [][]byte) ([]byte, error) {
	switch len(batches) {
	case 0:
		return nil, nil
	case 1:
		return batches[0], nil
	}

	var arena []byte
	var spans []span
	for _, b := range batches {
		for offset := 0; offset < len(b); {
			elem, weight, next, err := readItem(b, offset)
			if err != nil {
				return nil, err
			}

			start := len(arena)
			arena = append(arena, elem...)
			spans = append(spans, span{start, len(arena), weight})
			offset = next
		}
	}

	sum, _ := appendSpans(nil, arena, spans)
	return sum, nil
}
