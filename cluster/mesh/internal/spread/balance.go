package spread

// A child of an overloaded parent moves with a chance of one in moveOdds at each tick. If all moved at once, they would overload
// the next parent.
const moveOdds = 4

// balance distributes the children in the spanning tree evenly among the nodes that hold fewer kinds (variables or families) than
// the root, and therefore forward for others. Tick calls it. It tells the neighbours this node's load, which is the number of its
// children if it is such a node, and otherwise 0. It may then switch to a parent that is equally near to the root, and whose load
// is lower by at least two.
func (m *Machine) balance() {
	var load uint64
	if m.net.Parent() != nil && m.pathPenalty(m.net.Root()) > 0 {
		load = m.net.Children()
	}

	parent := m.net.Parent()
	leastLoaded := parent
	for _, l := range m.net.Links() {
		if l.State.handshakeDone && l.State.sentLoad != load {
			l.State.sentLoad = load
			write(l, recordLoad, message{Number: load})
		}

		if l.State.handshakeDone && m.net.AsNear(l) && l.State.load < leastLoaded.State.load {
			leastLoaded = l
		}
	}

	if leastLoaded != parent && leastLoaded.State.load+1 < parent.State.load && m.cfg.Random()%moveOdds == 0 {
		m.net.Prefer(leastLoaded)
	}
}
