package host

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A copy follows its placed station. While that is out of reach, and if every silo holds the sources, it follows a local one
// instead. The link to the placed station stays open, and only its frontier is kept. The copy returns at a moment when both
// frontiers have the same hash. Both outputs are equal then, so readers see nothing twice and miss nothing.

// fallback decides which of two links feeds a copy. follower.switching guards it.
type fallback struct {
	copy    *follower
	placed  *link
	leased  func() bool
	standby frontiers // of the placed station, while the local one feeds the copy
	drop    func()    // ends the link to the local station; nil: there is none

	placedFailure, localFailure *wire.OperatorError
}

// side is the sink of one of the two links.
type side struct {
	*fallback
	life  context.Context // of its link
	local bool
}

// feed keeps a copy up to date until ctx ends.
func (f *Follower) feed(ctx context.Context, c *follower) {
	c.switching.Lock()
	defer c.switching.Unlock()
	b := &fallback{copy: c, leased: f.leased}
	if b.placed = f.open(ctx, f.target(c.node), side{b, ctx, false}); b.placed == nil || !f.plan.whole[c.node] {
		return
	}
	f.spawn(func() {
		for b.look(ctx, f); backoff.Sleep(ctx, f.timing.beat); {
			f.peers.views.Lull.Await(ctx.Done())
			b.look(ctx, f)
		}
	})
}

// cut says whether the placed station is out of reach. A silo without a lease assumes so, even if that station is its own: the
// majority may have started another one, which lacks this silo's writes.
func (b *fallback) cut() bool { return b.placed.reach.cut.Load() || !b.leased() }

// look opens the link to the local station if that is needed, and ends it if not.
func (b *fallback) look(ctx context.Context, f *Follower) {
	b.copy.switching.Lock()
	defer b.copy.switching.Unlock()
	if b.settle(); b.drop == nil && (b.copy.local || b.cut()) && !f.hooks.neverLocal.On() {
		life, drop := context.WithCancel(ctx)
		b.drop = drop
		f.open(life, f.target(site{node: b.copy.node, local: true}.name()), side{b, life, true})
	}
}

// settle returns to the placed station if that is possible.
func (b *fallback) settle() {
	if b.drop == nil || b.cut() || b.copy.local && !b.copy.continueAt(b.standby) {
		return
	}
	b.drop()
	b.copy.local, b.drop, b.localFailure = false, nil, nil
	b.showFailure()
}

func (b *fallback) showFailure() {
	if b.copy.local {
		b.copy.stalled(b.localFailure)
	} else {
		b.copy.stalled(cmp.Or(b.placedFailure, b.localFailure))
	}
}

// take calls apply if the side feeds the copy. The first snapshot of the local station makes it do so.
func (s side) take(at frontiers, apply func(switched bool) error) (err error) {
	c := s.copy
	c.switching.Lock()
	defer c.switching.Unlock()
	switch s.settle(); {
	case s.life.Err() != nil:
		return nil
	case s.local == c.local:
		err = apply(false)
	case s.local:
		if err = apply(true); err == nil {
			c.local = true
			s.showFailure()
		}
	}
	if !s.local && err == nil {
		s.standby = at
	}
	s.settle()
	return err
}

func (s side) replace(batches [][]byte, at frontiers, began bool) error {
	return s.take(at, func(switched bool) error { return s.copy.replace(batches, at, began || switched) })
}

func (s side) change(c *change) error {
	return s.take(c.frontier, func(bool) error { return s.copy.change(c) })
}

func (s side) wanted() bool { return false }

func (s side) failed(err error) {
	if !s.local || err != nil { // only the placed station can show that the build is back
		s.copy.failed(err)
	}
}

func (s side) stalled(why *wire.OperatorError) {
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
