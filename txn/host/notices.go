package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A coordinator notifies the silos of an attempt's participants when the attempt is submitted, and how it has ended. The
// participants then release their locks, and keep or drop their tentative (uncommitted) versions. A participant that misses a
// notice asks: see Coordinator.Status.

// notifyParticipants sends a notice to every silo that the attempt of branch has involved. The notice may be late or lost, in which
// case the next attempt at a grain continues with the tentative version.
func (c *Coordinator) notifyParticipants(branch *link.Branch, n link.Notice) {
	var buf [4]string
	nodes := append(buf[:0], c.Addr) // the attempt may have been wounded at the silo where it began, even if no participant is there
	branch.With(func(b *commit.Block) {
		// Participants that have released their locks early need not be notified of the submission.
		nodes = b.AppendNodes(nodes, n.Kind == link.NoticeSubmitted)
	})

	// The reply to a call was lost, so grains on any silo may be locked.
	if n.Kind == link.NoticeAborted && branch.Lost() {
		nodes = c.appendSilos(nodes)
	}

	for _, node := range slices.Backward(nodes) {
		c.Tell(node, n)
	}
}

// appendSilos appends the addresses of the silos that are not in nodes yet, unless more silos are alive than
// tuning.Values.MostTold, the largest cluster size at which an abort is broadcast.
func (c *Coordinator) appendSilos(nodes []string) []string {
	if c.Views == nil || c.Views.Current() == nil {
		return nodes
	}

	members := c.Views.Current().Members
	known := len(nodes)
	alive := 0
	for i := range members {
		m := &members[i]
		if !m.Alive() {
			continue
		}

		alive++
		if alive > tuning.Get().MostTold {
			return nodes[:known]
		}

		if !slices.Contains(nodes[:known], m.Addr) {
			nodes = append(nodes, m.Addr)
		}
	}

	return nodes
}

// endAttempt records an attempt's outcome, and notifies its participants.
func (c *Coordinator) endAttempt(branch *link.Branch, n link.Notice) {
	answer := n.Kind
	if len(n.Stale) > 0 { // the list is not kept: a participant that has missed the notice loads all its states again
		answer = link.NoticeLost
	}

	c.mu.Lock()
	delete(c.attempts, n.Attempt)
	c.ended.put(n.Attempt, answer)
	c.mu.Unlock()

	c.notifyParticipants(branch, n)
}
