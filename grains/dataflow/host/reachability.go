package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// This file detects whether a subscription is cut off from its sources, so that a copy can fall back to a local instance of the
// operator (fallback.go). A subscription is cut off if the silo of its instance does not answer, or if that instance reports that
// one of its own inputs is cut off. Only subscriptions to nodes whose sources are on every silo are probed.

// reachability tracks whether the instances upstream of a subscription can be reached. It uses atomics, because the subscription's
// lock is held while an operator is busy.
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

// upstream returns where the subscription's instance is.
func (sub *subscription) upstream() (location, error) {
	t := target{sub.node, sub.build}
	if parseInstanceID(sub.node).local {
		return sub.messenger.locateLocal(t, sub.sender+sub.reachability.seedOffset.Load())
	}
	return sub.messenger.locate(t)
}

// probe runs until ctx ends. Whenever the instance has been silent for too long, probe asks its silo, and sets
// reachability.cutOff from the result. An instance that is merely busy counts as reachable.
func (sub *subscription) probe(ctx context.Context) {
	sub.reachability.recordMessage(&message{}, sub.messenger.now())
	for backoff.Sleep(ctx, sub.timing.heartbeat) {
		sub.messenger.views.Lull.Await(ctx.Done()) // blocks while a test skips idle time
		if sub.reachability.silentFor(sub.messenger.now()) < sub.timing.inactivityTimeout {
			continue
		}

		dest, err := sub.upstream()
		var answer *message
		if err == nil {
			probeCtx, cancel := context.WithTimeout(ctx, sub.timing.inactivityTimeout/2)
			answer, err = sub.messenger.call(probeCtx, dest, message{Type: requestReachable})
			cancel()
		}

		sub.reachability.cutOff.Store(err != nil || answer.Cut)
		if err != nil {
			sub.reachability.seedOffset.Add(1)
			sub.resubscribeIfMoved()
		}
	}
}

// cutOff reports whether an input of an instance is unreachable. It requires no lock.
func (s *operatorInstance) cutOff() bool {
	for i := range s.ports {
		if s.ports[i].subscription.reachability.cutOff.Load() {
			return true
		}
	}

	return false
}
