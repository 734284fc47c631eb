package omit

import (
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// After a run has passed, Search uses this file to choose the messages to omit next. There are two strategies, and both read the
// simulator's history: lineage follows the causes of one outcome backwards, and causalPast takes every message that precedes any
// outcome (Options.Wide).

// lineage returns the messages that caused an outcome, as defined under "Lineage" in doc.go.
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

			// The sender had the fact before it sent the message, so the path by which it learned the fact counts too.
			if senderPoint, ok := r.reached[outcome{m.From, o.fact}]; ok && senderPoint.past <= m.Past {
				follow(senderPoint.event)
			}

			// A timer or a write sent the message. The last message that its sender had received from the receiver may have
			// prompted it.
			if m.By != sim.None && h.Events[m.By].Message == sim.None {
				if trigger := r.lastReceived(m.From, m.To, m.By); trigger != sim.None {
					found[trigger] = true
				}
			}
		}
	}

	if point, ok := r.reached[o]; ok {
		follow(point.event)
	}

	return r.omittableSet(found)
}

// lastReceived returns the index of the last message that node received from the node from before the given event, or sim.None.
func (r *Run[M]) lastReceived(node, from machine.NodeID, before int) int {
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
	past := map[machine.NodeID]int{} // for each node, its events before this index are in the causal past
	for o, point := range r.reached {
		past[o.node] = max(past[o.node], point.past)
	}

	// If the arrival of a message is in the causal past, so are the sender's events before the message was sent. Those events are
	// earlier in the history, so one backward pass suffices.
	for i, e := range slices.Backward(h.Events) {
		if e.Message != sim.None && i < past[e.Node] {
			m := h.Messages[e.Message]
			found[e.Message] = true
			past[m.From] = max(past[m.From], m.Past)
		}
	}

	return r.omittableSet(found)
}

// omittableSet returns the names of those messages that may be omitted, in the order in which they were sent.
func (r *Run[M]) omittableSet(messages map[int]bool) (set Set) {
	for _, i := range slices.Sorted(maps.Keys(messages)) {
		if r.omittable[i] {
			set = append(set, nameOf(r.history.Messages[i]))
		}
	}

	return set
}
