package spread

import (
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
)

// This file decides which variables cross which link. At each tick, route tells each neighbour in the tree what this side of
// the link wants. What both sides want is the link's scope, and a scope that grows starts a comparison (compare.go).
//
// The second half has the barriers, by which the host waits until the node has caught up. An echo goes to and fro on each
// link of the tree, queued behind the answers that are owed. So when it ends, a comparison that began before it has ended
// too.

const (
	// apartTicks is for how many ticks the ends of a link must name different roots before the link carries changes. A tree
	// that has only lost a node is repaired sooner.
	apartTicks = 8

	// The node with the least name becomes the root. The low idBits bits of a name are the node's id. The bits above are
	// smaller the more kinds the node holds wholly.
	idBits   = 48
	maxWidth = math.MaxUint16 - 1
	// A way through a node that holds fewer kinds than the root is longer by so many hops.
	leastToll, mostToll = 8, 24
)

// Interest returns what the node wants for itself.
func (m *Machine) Interest() Scope { return m.interest }

// SetInterest replaces what the node wants for itself. It delivers the variables that it drops: see [Machine.Deliver].
func (m *Machine) SetInterest(s Scope) error {
	dropped := m.interest.beyond(s)
	m.interest, m.width, m.stale = s, min(len(m.known.within(s)), maxWidth), true
	if m.cfg.Mode == deltasync.Tree {
		m.net.Name = machine.NodeID(math.MaxUint16-m.width)<<idBits | m.cfg.Self&(1<<idBits-1)
	}

	return m.updateDeliveries(dropped)
}

// Width returns how many kinds the node holds wholly, and whether a neighbour holds fewer.
func (m *Machine) Width() (kinds int, narrower bool) {
	return m.width, slices.ContainsFunc(m.net.Links(), func(l *link) bool { return l.State.agreed && l.State.width < m.width })
}

// wholeKinds returns the width that is encoded in a node's name.
func wholeKinds(name machine.NodeID) uint64 { return math.MaxUint16 - uint64(name>>idBits) }

// toll returns how many hops this node adds to the ways through it: more, the fewer of the root's kinds it holds.
func (m *Machine) toll(root machine.NodeID) uint64 {
	own, most := wholeKinds(m.net.Name), wholeKinds(root)
	if own >= most {
		return 0
	}
	return leastToll + (mostToll-leastToll)*(most-own)/most
}

// ended is called when a link ends or begins anew. What was wanted behind it must no longer be told to the other links.
func (m *Machine) ended(l *link) { m.stale = m.stale || l.State.used }

// needed says whether a link is to carry changes.
func (m *Machine) needed(l *link) bool {
	return m.cfg.Mode != deltasync.Tree || m.net.InTree(l) || l.State.apart >= apartTicks
}

// route tells each neighbour what this side of the link wants, if that has changed. It then drops the variables that the node
// neither wants nor forwards.
func (m *Machine) route() {
	var used []*link
	for _, l := range m.net.Links() {
		switch n := &l.State; {
		case n.agreed && m.needed(l):
			used = append(used, l)
			m.stale = m.stale || !n.used
		case n.used:
			n.used = false
			n.told = nil
			n.scope = nil
			m.stale = true
			write(l, recordUnused, message{})
		}
	}

	if !m.stale {
		return
	}

	m.stale = false
	carried := [][]Region{m.interest}
	for _, l := range used {
		if wanted := m.wantedBehind(l, used); !l.State.used || !slices.Equal(wanted, l.State.told) {
			l.State.used = true
			l.State.told = wanted
			write(l, recordInterest, message{Regions: wanted})
			m.rescope(l)
		}

		carried = append(carried, l.State.scope)
	}

	m.dropOutside(Union(carried...))
}

// wantedBehind returns what is wanted on this node's side of a link.
func (m *Machine) wantedBehind(l *link, used []*link) Scope {
	own := m.interest
	if m.leaving {
		own = nil
	}

	wanted := [][]Region{own}

	// A node that wants everything itself has nothing to add for others.
	if !slices.Equal(own, m.known) && !m.cfg.noForwarding.On() {
		for _, other := range used {
			if other != l {
				wanted = append(wanted, other.State.heard)
			}
		}
	}

	return Union(wanted...).within(l.State.common)
}

// rescope recomputes a link's scope, and compares the part that is new. It must follow each change of told or heard: a
// region that was outside the scope only for a moment may have missed deltas.
func (m *Machine) rescope(l *link) {
	before := l.State.scope
	l.State.scope = l.State.told.intersect(l.State.heard)
	if grown := l.State.scope.beyond(before); len(grown) > 0 && !m.cfg.noComparing.On() {
		m.compare(l, grown)
	}
}

// echoes is how often a barrier is returned. It follows the four steps of comparing, in both directions. The number is odd,
// so the last echo, with Left 0, arrives at the node that has asked.
const echoes = 5

// Barrier returns a number that [Machine.Passed] reaches when the node has neighbours in the tree, has compared its variables with
// them, and they have what it has written so far.
func (m *Machine) Barrier() uint64 {
	m.barrier++
	return m.barrier
}

// Passed returns the last barrier that is passed.
func (m *Machine) Passed() uint64 { return m.passed }

// sendEchoes begins the echo of the newest barrier on each link that both ends use.
func (m *Machine) sendEchoes() {
	m.updatePassed()
	if m.passed == m.barrier {
		return
	}

	for _, l := range m.net.Links() {
		if n := &l.State; n.used && n.serving && n.echoed < m.barrier {
			m.oweStates(l)
			n.echoed, n.owed = m.barrier, append(n.owed, owedAnswer{echo: &message{Number: m.barrier, Left: echoes}})
		}
	}
}

// takeEcho returns an echo behind the answers that are owed. The last echo confirms the barrier for its link.
func (m *Machine) takeEcho(l *link, echo message) {
	if echo.Left == echoes { // the neighbour waits for all that is here, also for what gathers for the next tick
		m.sendNews()
		m.oweStates(l)
	}

	switch n := &l.State; {
	case echo.Left > 0:
		n.owed = append(n.owed, owedAnswer{echo: &message{Number: echo.Number, Left: min(echo.Left, echoes) - 1}})
	case n.used && n.serving:
		n.confirmed = min(echo.Number, n.echoed)
		m.updatePassed()
	default: // the link has left the tree meanwhile, and may come back
		n.echoed = 0
	}
}

// updatePassed advances passed to the barrier that all needed links have confirmed. Without such a link no barrier is
// passed.
func (m *Machine) updatePassed() {
	least := m.barrier
	linked := false
	for _, l := range m.net.Links() {
		if m.needed(l) {
			least = min(least, l.State.confirmed)
			linked = true
		}
	}

	if linked {
		m.passed = max(m.passed, least)
	}
}
