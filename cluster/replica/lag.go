package replica

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// Lag describes how much of this node's data a neighbour may still lack.
type Lag struct {
	Changes   int           // changes that it has not acknowledged
	Bytes     int           // the size of those changes
	Variables int           // variables that are known to differ, or may differ
	Silent    time.Duration // for how long it has acknowledged nothing although there are Changes
}

// Lag returns how far a neighbour is behind. Its cost does not grow with the number of variables.
func (m *Machine) Lag(id machine.NodeID, now time.Duration) (l Lag) {
	p := m.peers[id]
	if p == nil {
		return l
	}

	l = Lag{Changes: p.window.len(), Bytes: p.bytes, Variables: p.dirty.len() + len(p.unrepaired) + len(p.transferring)}
	for _, q := range p.openRequests {
		l.Variables += len(q.variables)
	}

	if l.Changes > 0 {
		l.Silent = max(0, now-p.lagSince)
	}

	return l
}

// Mark records where the ordered stream of changes to a neighbour ended at some moment, for [Machine.Delivered].
type Mark struct {
	neighbour    machine.NodeID
	stream, next uint64
}

// Mark returns the current end of the stream to a neighbour.
func (m *Machine) Mark(id machine.NodeID) Mark {
	p := m.peers[id]
	if p == nil {
		return Mark{neighbour: id}
	}

	return Mark{id, p.stream, p.next}
}

// Delivered reports whether a neighbour has logged all changes up to a Mark. It is also true if the neighbour has gone.
func (m *Machine) Delivered(mark Mark) bool {
	p := m.peers[mark.neighbour]
	if p == nil || !p.up || p.stream != mark.stream {
		return true
	}

	return p.base >= mark.next && !p.windowDropped
}
