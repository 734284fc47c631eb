package omit

import (
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// After a run has passed, Search asks here which messages to omit next. Both answers come from the simulator's history:
// lineage follows the causes of one outcome backwards, and causalPast takes everything before any outcome (Options.Wide).

// lineage returns the messages that brought an outcome about, as "Lineage" in doc.go says.
func (r *Run[M]) lineage(o outcome) Set {
	h := r.history
	found := map[int]bool{}
	visited := map[int]bool{}
	var follow func(event int)
	follow = func(event int) {
		for ; event != sim.None && !visited[event]; event = h.Events[event].Cause {
			visited[event] = true
			arrived := h.Events[event].Message
			if arrived == sim.None {
				continue
			}

			found[arrived] = true
			m := h.Messages[arrived]

			// The sender had the fact before it sent the message, so the way by which it got the fact counts too.
			if had, ok := r.reached[outcome{m.From, o.fact}]; ok && had.past <= m.Past {
				follow(had.event)
			}

			// A timer or a write sent the message. What its sender had last heard from the receiver may have prompted it.
			if m.By != sim.None && h.Events[m.By].Message == sim.None {
				if prompt := r.lastHeard(m.From, m.To, m.By); prompt != sim.None {
					found[prompt] = true
				}
			}
		}
	}

	if at, ok := r.reached[o]; ok {
		follow(at.event)
	}

	return r.named(found)
}

// lastHeard returns the last message that a node had from another before an event.
func (r *Run[M]) lastHeard(node, from machine.NodeID, before int) int {
	for _, e := range slices.Backward(r.history.Events[:before]) {
		if e.Node == node && e.Message != sim.None && r.history.Messages[e.Message].From == from {
			return e.Message
		}
	}

	return sim.None
}

// causalPast returns all messages that happened before any outcome, in Lamport's sense.
func (r *Run[M]) causalPast() Set {
	h := r.history
	found := map[int]bool{}
	past := map[machine.NodeID]int{} // the events of a node before this index count
	for o, at := range r.reached {
		past[o.node] = max(past[o.node], at.past)
	}

	// An arrival that counts makes the sender's events before the sending count too. Those are earlier, so one pass
	// suffices.
	for i, e := range slices.Backward(h.Events) {
		if e.Message != sim.None && i < past[e.Node] {
			m := h.Messages[e.Message]
			found[e.Message] = true
			past[m.From] = max(past[m.From], m.Past)
		}
	}

	return r.named(found)
}

// named returns those of the messages that may be omitted, in the order of sending.
func (r *Run[M]) named(messages map[int]bool) (set Set) {
	for _, i := range slices.Sorted(maps.Keys(messages)) {
		if r.exposed[i] {
			set = append(set, nameOf(r.history.Messages[i]))
		}
	}

	return set
}
