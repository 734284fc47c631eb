package mesh

import (
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// Status describes the current state of a node.
type Status struct {
	// Troubles lists the health warnings: what does not work, and what to do about it. A node without any is healthy.
	Troubles []error
	// Skipped names the processes that do not run here, for some key or at all, because they use something outside the interest
	// (the set of variables that the node holds).
	Skipped []string

	Self       overlay.Peer
	Neighbours []overlay.Peer

	// Held counts the variables of the node's interest, and Forwarded those that it has in memory for other nodes. Dormant ones
	// are in the store, but they are outside the interest, or this build lacks them.
	Held, Forwarded, Dormant int
	// Undelivered counts the variables that the node no longer wants or forwards. The node keeps them until a node that wants
	// them has received them.
	Undelivered int
	// Changes counts the changes of held variables since Open. LastNews is when the last one came from another node, by the
	// name of the variable or family.
	Changes  int64
	LastNews map[string]time.Time
	// Sent and Received are the bytes of the messages about variables since Open. Overlay counts all traffic that was sent,
	// including the maintenance of the links.
	Sent, Received int64
	Overlay        overlay.Stats
	// Entries is the number of per-replica counts that were sent for each GCounter, plus the other deltas as counted by
	// Config.Entries. Retransmissions count too.
	Entries int64
}

// Status returns the node's state. It takes time in proportion to the number of variables.
func (n *Node) Status() Status {
	n.mu.Lock()
	defer n.mu.Unlock()

	s := n.stats
	s.LastNews = maps.Clone(s.LastNews)
	s.Self = n.overlay.Self()
	s.Neighbours = n.overlay.Neighbours(overlay.Everybody)
	s.Overlay = n.overlay.Stats()
	s.Held, s.Forwarded = n.machine.Count()
	s.Undelivered = n.machine.Undelivered()
	s.Dormant = len(n.writeBuffer.storedOutside(n.machine.Interest()))
	s.Troubles = append(n.environment.Troubles(), n.warnings()...)
	s.Skipped = n.scheduler.skipped()

	if n.closed {
		s.Troubles = []error{ErrClosed}
	}

	return s
}

// warnings returns the health warnings of the store, the links and the processes. The seam.World logs its own warnings. The
// caller holds mu.
func (n *Node) warnings() []error {
	return slices.Concat(n.writeBuffer.warnings(n.lastTick), n.machine.Troubles(), n.scheduler.warnings())
}

// logWarnings logs the health warnings that are new since the last tick. The caller holds mu.
func (n *Node) logWarnings() {
	previous := n.loggedWarnings
	n.loggedWarnings = map[string]bool{}
	for _, err := range n.warnings() {
		n.loggedWarnings[err.Error()] = true
		if !previous[err.Error()] {
			n.config.Logger.Warn("mesh: health warning", "error", err)
		}
	}
}
