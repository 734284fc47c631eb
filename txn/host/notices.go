package host

import (
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Each write to a connection wakes the silo at its end. So a busy coordinator holds its notices of commits, and sends many
// together. A notice may be late or lost: the next attempt at a grain goes on with the tentative version.

// heldNotices are the notices of commits that wait for each other. The zero value is ready.
type heldNotices struct {
	mu    sync.Mutex
	all   []heldNotice
	alarm *time.Timer
}

type heldNotice struct {
	to      string
	attempt commit.Attempt
}

// tell sends a notice to every silo where the attempt was.
func (c *Coordinator) tell(branch *link.Branch, n link.Notice) { c.tellOrHold(branch, n, false) }

// tellOrHold is tell. If mayHold is set, the notice is of a commit, and is held for other silos unless a grain waits for it.
func (c *Coordinator) tellOrHold(branch *link.Branch, n link.Notice, mayHold bool) {
	var room [4]string
	nodes := append(room[:0], c.Addr) // the opener's silo may have been wounded without being a participant
	branch.With(func(b *commit.Block) {
		nodes = b.AppendNodes(nodes, n.Kind == link.NoticeSubmitted)
		mayHold = mayHold && !b.PassedReads()
	})
	if n.Kind == link.NoticeAborted && branch.Lost() {
		nodes = c.appendSilos(nodes)
	}
	for _, node := range slices.Backward(nodes) {
		if mayHold && node != c.Addr {
			c.hold(heldNotice{node, n.Attempt})
		} else {
			c.Tell(node, n)
		}
	}
}

// appendSilos appends the addresses of the silos that are not in nodes yet, unless there are too many.
func (c *Coordinator) appendSilos(nodes []string) []string {
	if c.Views == nil || c.Views.Current() == nil {
		return nodes
	}
	members, known, alive := c.Views.Current().Members, len(nodes), 0
	for i := range members {
		m := &members[i]
		if !m.Alive() {
			continue
		}
		if alive++; alive > tuning.Get().MostTold {
			return nodes[:known]
		}
		if !slices.Contains(nodes[:known], m.Addr) {
			nodes = append(nodes, m.Addr)
		}
	}
	return nodes
}

func (c *Coordinator) hold(n heldNotice) {
	h := &c.held
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all = append(h.all, n)
	switch {
	case len(h.all) > 1:
	case h.alarm == nil:
		h.alarm = time.AfterFunc(tuning.Get().HoldTime, c.sendHeld)
	default:
		h.alarm.Reset(tuning.Get().HoldTime)
	}
}

func (c *Coordinator) sendHeld() {
	h := &c.held
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range h.all {
		c.Tell(n.to, link.Notice{Kind: link.NoticeCommitted, Attempt: n.attempt})
	}
	h.all = h.all[:0]
}

// end records an attempt's outcome and tells it.
func (c *Coordinator) end(branch *link.Branch, n link.Notice) {
	answer, failed := n.Kind, n.Kind != link.NoticeCommitted
	if len(n.Stale) > 0 { // the list is not kept: a participant that has missed the notice loads all its states again
		answer = link.NoticeLost
	}
	c.mu.Lock()
	delete(c.attempts, n.Attempt)
	c.ended.put(n.Attempt, answer)
	c.calm = min(c.calm+1, tuning.Get().CalmFrom)
	if failed {
		c.calm = 0
	}
	mayHold := c.Silo && tuning.Get().HoldTime > 0 && c.calm == tuning.Get().CalmFrom && len(c.attempts) >= tuning.Get().BusyFrom
	c.mu.Unlock()
	if failed {
		c.sendHeld()
	}
	// Attempts without a plan wait for the outcomes of those with one.
	c.tellOrHold(branch, n, mayHold && branch.Mode&link.ModePlanned == 0)
}
