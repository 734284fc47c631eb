package host

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here is how an attempt reads without a lock; see commit.Cut. It reports versions like any other, and its coordinator judges them.

var errChangesCut = fmt.Errorf("the atomic block changes a state after all, and requires its lock: %w", wire.ErrAborted)

// holder is an attempt as turnstiles see it. Holding says that it keeps a turn while it waits.
func holder(in *link.Branch, holding bool) commit.Holder {
	by := in.Holder
	switch {
	case in.Mode&link.ModeCut == 0:
	case holding:
		by.Need = commit.NeedsTurn
	default:
		by.Need = commit.AwaitsTurn
	}
	return by
}

// readCut is Touch for such an attempt. It returns a *wire.Given, and leaves the field to the block that has the lock.
func (a *activation) readCut(ctx context.Context, t *turn, in *link.Branch, field wire.Cell, update bool) error {
	if update {
		return a.doom(in, field, errChangesCut)
	}
	attempt, p := in.Holder.Attempt, &a.host.presence
	if err := p.join(attempt, in.Coordinator, a); err != nil {
		return a.doom(in, field, err)
	}
	a.wake()
	c := a.cell(field)
	before, idle := a.idleVersion(c)
	a.rest()
	v, ok := p.given(attempt, c.key)
	if !ok {
		var newest []commit.Read
		var err error
		if v, newest, err = a.host.Blocks.LoadCut(ctx, attempt.ID, c.key); err != nil {
			return fmt.Errorf("loading state %s of %s: %w", field.Name(), a.id(), err)
		}
		p.give(attempt, c.key, v)
		if idle && len(newest) > 0 && newest[0].Version != before {
			a.outdated(c, before)
		}
	}
	if err := a.goOn(ctx); err != nil {
		return err
	}
	if err := p.read(attempt, a, commit.Read{Key: c.key, Version: v.Version}); err != nil {
		return a.doom(in, field, err)
	}
	if !a.host.faults.forgetReads {
		a.reportOwn(t, in)
	}
	if err := in.Err(); err != nil {
		return fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), err)
	}
	return &wire.Given{Value: v.Bytes}
}

// idleVersion is the current version of a state, if that is decided and no block is at it. a.mu is held.
func (a *activation) idleVersion(c *cell) (_ commit.Attempt, ok bool) {
	version, known := c.versions.Current()
	_, locked := a.turnstile.Held()
	return version, known && !locked && !c.versions.Tentative()
}

// outdated forgets a version that another activation has replaced. Else each reader would run twice until a writer comes.
func (a *activation) outdated(c *cell, version commit.Attempt) {
	a.wake()
	defer a.rest()
	if still, idle := a.idleVersion(c); idle && still == version {
		c.versions.Unknown()
	}
}

// given returns what an attempt has loaded of a state before.
func (p *presence) given(a commit.Attempt, key commit.StateKey) (v commit.Value, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.attempts[a]; t != nil {
		v, ok = t.given[key]
	}
	return v, ok
}

func (p *presence) give(a commit.Attempt, key commit.StateKey, v commit.Value) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.attempts[a]; t != nil {
		if t.given == nil {
			t.given = map[commit.StateKey]commit.Value{}
		}
		t.given[key] = v
	}
}
