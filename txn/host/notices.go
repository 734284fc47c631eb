package host

import (
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const (
	// newsTime is how long the notice of a commit may wait for others.
	newsTime = 15 * time.Millisecond
	// busyFrom is from how many running attempts it waits. Fewer would leave it alone.
	busyFrom = 16
	// calmFrom is how many attempts in a row must have committed. After a failure, attempts wait for outcomes.
	calmFrom = 256
)

// news has the notices of commits that wait to be sent together. Each write to a connection wakes the silo at its end.
// A notice may be late, or lost: the locks were freed when the attempt was submitted. The zero value is ready.
type news struct {
	mu    sync.Mutex
	held  []addressed
	alarm *time.Timer
}

type addressed struct {
	to      string
	attempt commit.Attempt
}

// tellSoon tells a silo within newsTime that an attempt has committed.
func (c *Coordinator) tellSoon(addr string, a commit.Attempt) {
	n := &c.news
	n.mu.Lock()
	defer n.mu.Unlock()
	switch n.held = append(n.held, addressed{addr, a}); {
	case len(n.held) > 1:
	case n.alarm == nil:
		n.alarm = time.AfterFunc(newsTime, c.tellNews)
	default:
		n.alarm.Reset(newsTime)
	}
}

// tellNews sends what waits.
func (c *Coordinator) tellNews() {
	n := &c.news
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range n.held {
		c.Tell(h.to, link.Notice{Kind: link.NoticeCommitted, Attempt: h.attempt})
	}
	n.held = n.held[:0]
}
