package spread

// moveOdds is one in how many children of a crowded parent move at a tick. All at once would crowd the next one.
const moveOdds = 4

// balance spreads children evenly over the nodes that have to forward for them.
func (m *Machine) balance() {
	var load uint64
	if m.net.Parent() != nil && m.toll(m.net.Root()) > 0 {
		load = m.net.Children()
	}
	parent := m.net.Parent()
	lightest := parent
	for _, l := range m.net.Links() {
		if l.State.agreed && l.State.toldLoad != load {
			l.State.toldLoad = load
			write(l, recordLoad, message{Number: load})
		}
		if l.State.agreed && m.net.AsNear(l) && l.State.load < lightest.State.load {
			lightest = l
		}
	}
	if lightest != parent && lightest.State.load+1 < parent.State.load && m.cfg.Random()%moveOdds == 0 {
		m.net.Prefer(lightest)
	}
}
