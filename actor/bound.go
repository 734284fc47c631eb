package actor

import (
	"sync/atomic"
	"time"
)

// A caller remembers for a second at which limit a peer has refused its requests, and applies that limit itself. Node.reply
// notes the refusal, and Node.RequestPeer checks before it sends. There is one heardBound for each peer and channel.

const (
	// boundFor is how long a peer's refusal is believed. Then the peer is asked again: it may have restarted with
	// another limit, and its metrics must go on showing the overload.
	boundFor = time.Second
	// leastBound is the smallest limit that is applied here. Answers that are on their way count here and not there,
	// and would be too large a share of a smaller one.
	leastBound = 1 << 10
)

// heardBound is the limit at which a peer has last refused a request. More unanswered requests than that are refused
// before they are sent. So an overloaded peer spends nothing on them, and their callers do not wait for it.
type heardBound struct{ last atomic.Pointer[timedBound] }

type timedBound struct {
	reached LimitReached
	until   time.Time
}

// hear notes a peer's refusal. It ignores a small limit, and one that this node's own unanswered requests do not exceed.
func (b *heardBound) hear(reached LimitReached, unanswered int64) {
	if reached.Limit >= leastBound && unanswered > int64(reached.Limit) {
		b.last.Store(&timedBound{reached, time.Now().Add(boundFor)})
	}
}

// passed returns the limit that so many unanswered requests exceed, or nil.
func (b *heardBound) passed(unanswered int64) *LimitReached {
	last := b.last.Load()
	if last == nil || unanswered <= int64(last.reached.Limit) || !time.Now().Before(last.until) {
		return nil
	}

	reached := last.reached // callers may keep and change it
	return &reached
}
