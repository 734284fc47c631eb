package host

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps a copy up to date during a partition. A copy normally follows the placed instance of its node. While that
// is out of reach, and if every silo holds the sources, the copy follows a local instance instead. The link to the placed
// instance stays open, but only its frontier is kept. The copy switches back at a moment when both frontiers have the same
// hash. Both outputs are equal then, so readers see nothing twice and miss nothing.

// fallback decides which of two links feeds a copy. outputCopy.switching guards it.
type fallback struct {
	copy    *outputCopy
	placed  *link
	nearby  *link       // to the local instance; nil: there is none
	leased  func() bool // whether this silo has a lease
	standby frontiers   // of the placed instance, while the local one feeds the copy
	drop    func()      // ends the link to the local instance; nil: there is none

	placedFailure, localFailure *wire.OperatorError
}

// fallbackSink is the sink of one of the two links: that to the local instance, or that to the placed one.
type fallbackSink struct {
	*fallback
	life  context.Context // of its link
	local bool
}

// feed keeps a copy up to date until ctx ends. It opens the link to the placed instance. If a fallback is possible, it also
// starts a goroutine that calls look at each heartbeat.
func (f *Follower) feed(ctx context.Context, c *outputCopy) {
	c.switching.Lock()
	defer c.switching.Unlock()

	b := &fallback{copy: c, leased: f.leased}
	c.links = b
	b.placed = f.open(ctx, f.target(c.node), fallbackSink{b, ctx, false})
	if b.placed == nil || !f.plan.everywhere[c.node] {
		return
	}

	f.work.TryGo(func() {
		for b.look(ctx, f); backoff.Sleep(ctx, f.timing.beat); {
			f.peers.views.Lull.Await(ctx.Done())
			b.look(ctx, f)
		}
	})
}

// feeding returns the link that feeds the copy now. It is nil while that is being opened, or if its Follower has stopped.
func (f *outputCopy) feeding() *link {
	f.switching.Lock()
	defer f.switching.Unlock()

	if f.local {
		return f.links.nearby
	}

	return f.links.placed
}

// cutOff says whether the placed instance is out of reach. A silo without a lease assumes so, even if that instance is its
// own: the majority may have started another one, which lacks this silo's writes.
func (b *fallback) cutOff() bool { return b.placed.reach.cutOff.Load() || !b.leased() }

// look opens the link to the local instance if that is needed, and ends it if not.
func (b *fallback) look(ctx context.Context, f *Follower) {
	b.copy.switching.Lock()
	defer b.copy.switching.Unlock()

	b.settle()
	if b.drop == nil && (b.copy.local || b.cutOff()) && !f.hooks.neverLocal.On() {
		life, drop := context.WithCancel(ctx)
		b.drop = drop
		b.nearby = f.open(life, f.target(site{node: b.copy.node, local: true}.name()), fallbackSink{b, life, true})
	}
}

// settle switches back to the placed instance and ends the local link, if the placed one can be reached and the copy equals
// its output.
func (b *fallback) settle() {
	// continueAt gives the copy the frontiers of the placed instance, if their hashes are equal. If the local link has not
	// fed the copy yet, there is nothing to compare.
	if b.drop == nil || b.cutOff() || b.copy.local && !b.copy.continueAt(b.standby) {
		return
	}

	b.drop()
	b.nearby = nil
	b.copy.local = false
	b.drop = nil
	b.localFailure = nil
	b.showFailure()
}

// showFailure gives the copy's readers the failure of the instance that feeds it. While that is the placed one, they also
// get a failure of the local one.
func (b *fallback) showFailure() {
	if b.copy.local {
		b.copy.stalled(b.localFailure)
	} else {
		b.copy.stalled(cmp.Or(b.placedFailure, b.localFailure))
	}
}

// take calls apply if this sink's link feeds the copy. The first snapshot of the local instance switches the copy to the
// local link. at is the frontier that the snapshot or change leads to.
func (s fallbackSink) take(at frontiers, apply func(switched bool) error) (err error) {
	c := s.copy
	c.switching.Lock()
	defer c.switching.Unlock()

	// Nothing is applied if the link has ended, or if it is the placed one while the local one feeds the copy. The argument
	// of apply says that the copy changes to another instance.
	s.settle()
	switch {
	case s.life.Err() != nil:
		return nil
	case s.local == c.local:
		err = apply(false)
	case s.local:
		err = apply(true)
		if err == nil {
			c.local = true
			s.showFailure()
		}
	}

	// While the local link feeds the copy, only the frontier of the placed instance is kept.
	if !s.local && err == nil {
		s.standby = at
	}

	s.settle()
	return err
}

func (s fallbackSink) replace(batches [][]byte, at frontiers, began bool) error {
	return s.take(at, func(switched bool) error { return s.copy.replace(batches, at, began || switched) })
}

func (s fallbackSink) change(c *change) error {
	return s.take(c.frontier, func(bool) error { return s.copy.change(c) })
}

func (s fallbackSink) wanted() bool { return false }

func (s fallbackSink) failed(err error) {
	if !s.local || err != nil { // only the placed instance can show that the build is back
		s.copy.failed(err)
	}
}

func (s fallbackSink) stalled(why *wire.OperatorError) {
	s.copy.switching.Lock()
	defer s.copy.switching.Unlock()

	switch {
	case s.life.Err() != nil:
		return
	case s.local:
		s.localFailure = why
	default:
		s.placedFailure = why
	}

	s.showFailure()
}
