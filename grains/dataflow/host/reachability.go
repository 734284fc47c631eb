package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// This file detects whether a link is cut off from its sources, so that a copy can fall back to a local instance (fallback.go). A
// link is cut off if the silo of its instance does not answer, or if that instance reports that one of its own inputs is cut off.
// Only links to nodes whose sources are on every silo are probed.

// reachability tracks whether the instances upstream of a link can be reached. It uses atomics, because the link's lock is held
// while an operator is busy.
type reachability struct {
	lastContact atomic.Int64 // when the instance was last heard from, in Unix nanoseconds
	cutOff      atomic.Bool
	seedOffset  atomic.Uint64 // varies the seed for messenger.locateLocal; it changes after each failure
}

func (r *reachability) recordMessage(m *message, now time.Time) {
	r.lastContact.Store(now.UnixNano())
	r.cutOff.Store(m.Cut)
}

func (r *reachability) silentFor(now time.Time) time.Duration {
	return time.Duration(now.UnixNano() - r.lastContact.Load())
}

// upstream returns where the link's instance is.
func (l *link) upstream() (location, error) {
	t := target{l.node, l.build}
	if parseInstanceID(l.node).local {
		return l.messenger.locateLocal(t, l.sender+l.reachability.seedOffset.Load())
	}
	return l.messenger.locate(t)
}

// probe runs until ctx ends. Whenever the instance has been silent for too long, probe asks its silo, and sets
// reachability.cutOff from the result. An instance that is merely busy counts as reachable.
func (l *link) probe(ctx context.Context) {
	l.reachability.recordMessage(&message{}, l.messenger.now())
	for backoff.Sleep(ctx, l.timing.heartbeat) {
		l.messenger.views.Lull.Await(ctx.Done())
		if l.reachability.silentFor(l.messenger.now()) < l.timing.silence {
			continue
		}

		dest, err := l.upstream()
		var answer *message
		if err == nil {
			probeCtx, cancel := context.WithTimeout(ctx, l.timing.silence/2)
			answer, err = l.messenger.call(probeCtx, dest, message{Type: requestReachable})
			cancel()
		}

		l.reachability.cutOff.Store(err != nil || answer.Cut)
		if err != nil {
			l.reachability.seedOffset.Add(1)
			l.resubscribeIfMoved()
		}
	}
}

// cutOff reports whether an input of an instance is unreachable. It requires no lock.
func (s *operatorInstance) cutOff() bool {
	for i := range s.ports {
		if s.ports[i].link.reachability.cutOff.Load() {
			return true
		}
	}

	return false
}
