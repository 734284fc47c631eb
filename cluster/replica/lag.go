package replica

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// Lag is what a neighbour may not have yet of what this node has.
type Lag struct {
	Changes   int           // that it has not acknowledged
	Bytes     int           // of them
	Variables int           // that are known to differ, or may
	Silent    time.Duration // since when it has acknowledged nothing, though there are Changes
}

// Lag returns how far a neighbour is behind. Its cost does not grow with the number of variables.
func (m *Machine) Lag(id machine.NodeID, now time.Duration) (l Lag) {
	p := m.peers[id]
	if p == nil {
		return l
	}
	l = Lag{Changes: p.window.len(), Bytes: p.bytes, Variables: p.dirty.len() + len(p.stuck) + len(p.bringing)}
	for _, q := range p.asked {
		l.Variables += len(q.about)
	}
	if l.Changes > 0 {
		l.Silent = max(0, now-p.lagSince)
	}
	return l
}
