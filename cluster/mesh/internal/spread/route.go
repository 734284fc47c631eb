package spread

import (
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
)

// This file decides which variables cross which link. At each tick, route tells each neighbour in the spanning tree which variables
// this side of the link wants (its interest). What both sides want is the link's scope, and a scope that grows starts a comparison
// (compare.go).
//
// The second half of the file implements the barriers, with which the host waits until the node has caught up. A marker
// record is sent back and forth on each link of the tree, queued behind the pending answers. So when the last marker arrives,
// any comparison that began before the first has ended too.

const (
	// maxSplitTicks is for how many ticks the ends of a link must report different roots before the link carries changes. A tree
	// that has only lost a node is repaired sooner.
	maxSplitTicks = 8

	// The node with the smallest election rank (spanning.Net.Name) becomes the root. The low idBits bits of a rank are the node's
	// id. The bits above are smaller the more kinds the node holds completely (with all their keys).
	idBits       = 48
	maxKindCount = math.MaxUint16 - 1
	// The range of the hops that are added to a path through a node that holds fewer kinds than the root.
	minPenalty, maxPenalty = 8, 24
)

// Interest returns what the node wants for itself.
func (m *Machine) Interest() Scope { return m.interest }

// SetInterest replaces what the node wants for itself. It delivers the variables that it drops: see [Machine.Deliver].
func (m *Machine) SetInterest(s Scope) error {
	dropped := m.interest.notCoveredBy(s)
	m.interest, m.kindCount, m.routesStale = s, min(len(m.allKinds.coveredBy(s)), maxKindCount), true
	if m.cfg.Mode == deltasync.Tree {
		m.net.Name = machine.NodeID(math.MaxUint16-m.kindCount)<<idBits | m.cfg.Self&(1<<idBits-1)
	}

	return m.updateDeliveries(dropped)
}

// Width returns how many kinds the node holds completely, and whether a neighbour holds fewer.
func (m *Machine) Width() (kinds int, neighbourHasFewer bool) {
	return m.kindCount, slices.ContainsFunc(m.net.Links(), func(l *link) bool { return l.State.handshakeDone && l.State.kindCount < m.kindCount })
}

// kindCountOf returns how many kinds a node holds completely, as encoded in its election rank.
func kindCountOf(rank machine.NodeID) uint64 { return math.MaxUint16 - uint64(rank>>idBits) }

// pathPenalty returns how many hops this node adds to the paths through it. The fewer kinds it holds compared with the root, the
// greater the penalty.
func (m *Machine) pathPenalty(root machine.NodeID) uint64 {
	ownCount, rootCount := kindCountOf(m.net.Name), kindCountOf(root)
	if ownCount >= rootCount {
		return 0
	}
	return minPenalty + (maxPenalty-minPenalty)*(rootCount-ownCount)/rootCount
}

// linkEnded is called when a link ends or is reset. The interest of its other side must no longer be announced on the other
// links.
func (m *Machine) linkEnded(l *link) { m.routesStale = m.routesStale || l.State.used }

// needed reports whether a link is to carry changes.
func (m *Machine) needed(l *link) bool {
	return m.cfg.Mode != deltasync.Tree || m.net.InTree(l) || l.State.splitTicks >= maxSplitTicks
}

// route tells each neighbour what this side of the link wants, if that has changed. It then drops the variables that the node
// neither wants nor forwards.
func (m *Machine) route() {
	var used []*link
	for _, l := range m.net.Links() {
		switch n := &l.State; {
		case n.handshakeDone && m.needed(l):
			used = append(used, l)
			m.routesStale = m.routesStale || !n.used
		case n.used:
			n.used = false
			n.sentInterest = nil
			n.scope = nil
			m.routesStale = true
			write(l, recordUnused, message{})
		}
	}

	if !m.routesStale {
		return
	}

	m.routesStale = false
	scopes := [][]Region{m.interest}
	for _, l := range used {
		if wanted := m.wantedOnThisSide(l, used); !l.State.used || !slices.Equal(wanted, l.State.sentInterest) {
			l.State.used = true
			l.State.sentInterest = wanted
			write(l, recordInterest, message{Regions: wanted})
			m.rescope(l)
		}

		scopes = append(scopes, l.State.scope)
	}

	m.dropOutside(Union(scopes...))
}

// wantedOnThisSide returns what is wanted on this node's side of a link.
func (m *Machine) wantedOnThisSide(l *link, used []*link) Scope {
	own := m.interest
	if m.leaving {
		own = nil
	}

	wanted := [][]Region{own}

	// A node that wants everything itself has nothing to add for others.
	if !slices.Equal(own, m.allKinds) && !m.cfg.noForwarding.On() {
		for _, other := range used {
			if other != l {
				wanted = append(wanted, other.State.peerInterest)
			}
		}
	}

	return Union(wanted...).coveredBy(l.State.compatibleKinds)
}

// rescope recomputes a link's scope, and compares the part that is new. It must be called after each change of sentInterest or
// peerInterest, because a key range that was outside the scope even for a moment may have missed deltas.
func (m *Machine) rescope(l *link) {
	oldScope := l.State.scope
	l.State.scope = l.State.sentInterest.intersect(l.State.peerInterest)
	if newRanges := l.State.scope.notCoveredBy(oldScope); len(newRanges) > 0 && !m.cfg.noComparing.On() {
		m.compare(l, newRanges)
	}
}

// markerReplies is how many times the marker of a barrier is returned, so that it follows the four steps of a comparison in both
// directions. The number is odd, so the last marker, with Left 0, arrives at the node that requested the barrier.
const markerReplies = 5

// Barrier returns a number that [Machine.Passed] reaches when the node has neighbours in the tree, has compared its variables
// with them, and they have received its writes so far.
func (m *Machine) Barrier() uint64 {
	m.barrier++
	return m.barrier
}

// Passed returns the last barrier that was passed.
func (m *Machine) Passed() uint64 { return m.passedBarrier }

// sendMarkers queues the first marker of the newest barrier on each link that both ends use.
func (m *Machine) sendMarkers() {
	m.updatePassed()
	if m.passedBarrier == m.barrier {
		return
	}

	for _, l := range m.net.Links() {
		if n := &l.State; n.used && n.usedByPeer && n.queuedBarrier < m.barrier {
			m.queueStates(l)
			n.queuedBarrier, n.pending = m.barrier, append(n.pending, pendingAnswer{marker: &message{Number: m.barrier, Left: markerReplies}})
		}
	}
}

// handleMarker queues the reply to a barrier marker behind the pending answers. The last marker confirms the barrier for its link.
func (m *Machine) handleMarker(l *link, marker message) {
	if marker.Left == markerReplies { // the neighbour waits for all of this node's changes, including those batched for the next tick
		m.sendNovelties()
		m.queueStates(l)
	}

	switch n := &l.State; {
	case marker.Left > 0:
		n.pending = append(n.pending, pendingAnswer{marker: &message{Number: marker.Number, Left: min(marker.Left, markerReplies) - 1}})
	case n.used && n.usedByPeer:
		n.confirmedBarrier = min(marker.Number, n.queuedBarrier)
		m.updatePassed()
	default: // the link has left the tree meanwhile, and may come back
		n.queuedBarrier = 0
	}
}

// updatePassed advances passedBarrier to the barrier that all needed links have confirmed. Without such a link no barrier is
// passed.
func (m *Machine) updatePassed() {
	lowest := m.barrier
	linked := false
	for _, l := range m.net.Links() {
		if m.needed(l) {
			lowest = min(lowest, l.State.confirmedBarrier)
			linked = true
		}
	}

	if linked {
		m.passedBarrier = max(m.passedBarrier, lowest)
	}
}
