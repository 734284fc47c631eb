package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A coordinator tells the silos of an attempt's participants when the attempt is submitted, and how it has ended. The
// participants then release their locks, and keep or drop their tentative versions. A participant that misses a notice asks:
// see Coordinator.Status.

// tell sends a notice to every silo where the attempt was. It may be late or lost: the next attempt at a grain goes on with the
// tentative version.
func (c *Coordinator) tell(branch *link.Branch, n link.Notice) {
	var room [4]string
	nodes := append(room[:0], c.Addr) // the opener's silo may have been wounded without being a participant
	branch.With(func(b *commit.Block) {
		// Participants that have released their locks early need not hear of the submission.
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

// appendSilos appends the addresses of the silos that are not in nodes yet, unless there are too many.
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

// end records an attempt's outcome and tells it.
func (c *Coordinator) end(branch *link.Branch, n link.Notice) {
	answer := n.Kind
	if len(n.Stale) > 0 { // the list is not kept: a participant that has missed the notice loads all its states again
		answer = link.NoticeLost
	}

	c.mu.Lock()
	delete(c.attempts, n.Attempt)
	c.ended.put(n.Attempt, answer)
	c.mu.Unlock()

	c.tell(branch, n)
}
