package host

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps a copy up to date during a partition. A copy normally follows the primary instance of its operator, the one that
// the whole cluster uses. While that instance is unreachable, and if every silo holds the sources, the copy follows a local
// instance instead, which computes the output from one silo's replicas. The subscription to the primary instance stays open, but
// only its frontier (its progress, see frontier.go) is kept. The copy switches back at a moment when both frontiers have the same
// hash. Both outputs are equal then, so readers see nothing twice and miss nothing.

// fallback decides which of two subscriptions feeds a copy. outputCopy.switching guards it.
type fallback struct {
	copy                *outputCopy
	primarySubscription *subscription
	localSubscription   *subscription // the subscription to the local instance, or nil
	hasLease            func() bool   // reports whether this silo has a lease
	primaryFrontier     frontiers     // the frontiers of the primary instance, while the local one feeds the copy
	closeLocal          func()        // closes the subscription to the local instance; nil if there is no such subscription

	primaryFailure, localFailure *wire.OperatorError
}

// fallbackSink is the sink (the consumer) of either the subscription to the local instance or the subscription to the primary
// instance.
type fallbackSink struct {
	*fallback
	lifetime context.Context // ends when the sink's subscription is closed
	local    bool
}

// feed keeps a copy up to date until ctx ends. It opens the subscription to the primary instance. If a fallback is possible, it also
// starts a goroutine that calls updateLocalSubscription at each heartbeat.
func (f *Follower) feed(ctx context.Context, c *outputCopy) {
	c.switching.Lock()
	defer c.switching.Unlock()

	b := &fallback{copy: c, hasLease: f.hasLease}
	c.subscriptions = b
	b.primarySubscription = f.open(ctx, f.target(c.node), fallbackSink{b, ctx, false})
	if b.primarySubscription == nil || !f.plan.fullyReplicated[c.node] {
		return
	}

	f.tasks.TryGo(func() {
		for b.updateLocalSubscription(ctx, f); backoff.Sleep(ctx, f.timing.heartbeat); {
			f.messenger.views.Lull.Await(ctx.Done()) // blocks while a test skips idle time
			b.updateLocalSubscription(ctx, f)
		}
	})
}

// activeSubscription returns the subscription that currently feeds the copy. It returns nil while that subscription is being
// opened, or if its Follower has stopped.
func (f *outputCopy) activeSubscription() *subscription {
	f.switching.Lock()
	defer f.switching.Unlock()

	if f.local {
		return f.subscriptions.localSubscription
	}

	return f.subscriptions.primarySubscription
}

// cutOff reports whether the primary instance is unreachable. A silo without a lease assumes so even if it runs that instance
// itself, because the majority may have started another instance, which lacks this silo's writes.
func (b *fallback) cutOff() bool {
	return b.primarySubscription.reachability.cutOff.Load() || !b.hasLease()
}

// updateLocalSubscription opens the subscription to the local instance if it is needed, and closes it otherwise.
func (b *fallback) updateLocalSubscription(ctx context.Context, f *Follower) {
	b.copy.switching.Lock()
	defer b.copy.switching.Unlock()

	b.switchBackIfEqual()
	if b.closeLocal == nil && (b.copy.local || b.cutOff()) && !f.hooks.neverLocal.On() {
		lifetime, cancel := context.WithCancel(ctx)
		b.closeLocal = cancel
		b.localSubscription = f.open(lifetime, f.target(instanceID{node: b.copy.node, local: true}.name()), fallbackSink{b, lifetime, true})
	}
}

// switchBackIfEqual switches back to the primary instance and closes the local subscription, if the primary instance is reachable
// and its output equals the copy.
func (b *fallback) switchBackIfEqual() {
	// adoptFrontiersIfEqual gives the copy the frontiers of the primary instance, if their hashes are equal. If the local
	// subscription has not fed the copy yet, there is nothing to compare.
	if b.closeLocal == nil || b.cutOff() || b.copy.local && !b.copy.adoptFrontiersIfEqual(b.primaryFrontier) {
		return
	}

	b.closeLocal()
	b.localSubscription = nil
	b.copy.local = false
	b.closeLocal = nil
	b.localFailure = nil
	b.publishFailure()
}

// publishFailure passes the failure of the instance that feeds the copy to the copy's readers. While the primary instance feeds
// the copy, the readers also get a failure of the local instance.
func (b *fallback) publishFailure() {
	if b.copy.local {
		b.copy.setUpstreamFailure(b.localFailure)
	} else {
		b.copy.setUpstreamFailure(cmp.Or(b.primaryFailure, b.localFailure))
	}
}

// applyIfActive calls apply if this sink's subscription feeds the copy. The first snapshot of the local instance switches the copy
// to the local subscription. next is the frontier that the snapshot or change leads to.
func (s fallbackSink) applyIfActive(next frontiers, apply func(switched bool) error) (err error) {
	c := s.copy
	c.switching.Lock()
	defer c.switching.Unlock()

	// Nothing is applied if the subscription is closed, or if it is the primary subscription while the local subscription feeds the
	// copy. The argument of apply is true if the copy is switching to another instance.
	s.switchBackIfEqual()
	switch {
	case s.lifetime.Err() != nil:
		return nil
	case s.local == c.local:
		err = apply(false)
	case s.local:
		err = apply(true)
		if err == nil {
			c.local = true
			s.publishFailure()
		}
	}

	// While the local subscription feeds the copy, only the frontier of the primary instance is kept.
	if !s.local && err == nil {
		s.primaryFrontier = next
	}

	s.switchBackIfEqual()
	return err
}

func (s fallbackSink) replace(batches [][]byte, next frontiers, restarted bool) error {
	return s.applyIfActive(next, func(switched bool) error { return s.copy.replace(batches, next, restarted || switched) })
}

func (s fallbackSink) change(c *change) error {
	return s.applyIfActive(c.frontier, func(bool) error { return s.copy.change(c) })
}

func (s fallbackSink) wantsSnapshot() bool { return false }

func (s fallbackSink) failed(err error) {
	if !s.local || err != nil { // only a success of the primary subscription may clear the copy's wire.BuildError
		s.copy.failed(err)
	}
}

func (s fallbackSink) setUpstreamFailure(failure *wire.OperatorError) {
	s.copy.switching.Lock()
	defer s.copy.switching.Unlock()

	switch {
	case s.lifetime.Err() != nil:
		return
	case s.local:
		s.localFailure = failure
	default:
		s.primaryFailure = failure
	}

	s.publishFailure()
}
