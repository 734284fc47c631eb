package actor

import (
	"sync/atomic"
	"time"
)

// When a peer refuses a request at one of its limits, the caller caches that limit for a second and applies it locally.
// Node.reply records the refusal, and Node.RequestPeer checks the limit before it sends. There is one peerLimit per peer and
// channel.

const (
	// peerLimitTTL is how long a peer's limit is applied locally. After that, requests reach the peer again: it may have
	// restarted with another limit, and its metrics must continue to show the overload.
	peerLimitTTL = time.Second
	// minPeerLimit is the smallest limit that is applied locally. A request whose reply is in transit still counts at the caller
	// but no longer at the peer, and such requests would be too large a share of a smaller limit.
	minPeerLimit = 1 << 10
)

// peerLimit is the limit at which a peer last refused a request. Requests beyond that many unanswered ones are refused before
// they are sent, so an overloaded peer spends nothing on them, and their callers do not wait for it.
type peerLimit struct{ last atomic.Pointer[cachedLimit] }

type cachedLimit struct {
	reached LimitReached
	until   time.Time
}

// record records a peer's refusal. It ignores the limit if it is small, or if this node's own unanswered requests do not exceed
// it.
func (b *peerLimit) record(reached LimitReached, unanswered int64) {
	if reached.Limit >= minPeerLimit && unanswered > int64(reached.Limit) {
		b.last.Store(&cachedLimit{reached, time.Now().Add(peerLimitTTL)})
	}
}

// exceeded returns the cached limit if unanswered exceeds it, and nil otherwise.
func (b *peerLimit) exceeded(unanswered int64) *LimitReached {
	last := b.last.Load()
	if last == nil || unanswered <= int64(last.reached.Limit) || !time.Now().Before(last.until) {
		return nil
	}

	reached := last.reached // callers may keep and change it
	return &reached
}
