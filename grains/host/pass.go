package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here is how an attempt gives up a grain's lock before it is submitted; see commit.Turnstile.Pass.

var errPassed = fmt.Errorf("the atomic block has come back to a grain that it had passed on to others: %w", wire.ErrAborted)

// returned frees the lock after a call of a block, if the attempt can do without it. a.mu is held.
func (a *activation) returned(t *turn) (wounds []commit.Attempt) {
	attempt, mode := t.in.Holder.Attempt, t.in.Mode
	pass := a.turnstile.Returned(attempt)
	if mode&link.ModePlanned != 0 {
		pass = t.state&nested == 0 && a.host.lines.returned(commit.Place{Attempt: attempt, Grain: a.id()})
	}
	switch drafted := a.drafted(); {
	case !drafted && mode&link.ModeLight != 0:
		return a.signal(a.turnstile.Unlock(attempt))
	case !drafted || !pass || mode&link.ModePass == 0 || !t.done.has(isSound):
		return nil
	}
	_, wounds = a.pass(t.in)
	return wounds
}

// pass makes an attempt's drafts the current versions, and frees its lock, if the turnstile agrees. a.mu is held.
func (a *activation) pass(in *link.Branch) (passed bool, wounds []commit.Attempt) {
	passed, out := a.turnstile.Pass(in.Holder.Attempt)
	if !passed {
		return false, nil
	}
	in.Passed(a.id())
	for _, c := range a.cells {
		if c.dirty && c.owner == in.Holder.Attempt {
			c.install()
		}
	}
	return true, a.signal(out)
}

// passOwn passes on the grain in whose reentrant turn a planned block was begun, if the block has changed it and is about to
// make a call. It says whether the turn may be given up for that call.
func (a *activation) passOwn(t *turn, in *link.Branch) bool {
	if !in.PassesOwn || t.opened.Load() != in {
		return false
	}
	a.wake()
	var wounds []commit.Attempt
	by, _ := a.turnstile.Held()
	passed := a.turnstile.Passed(in.Holder.Attempt)
	if by == in.Holder && a.drafted() && len(a.inside) == 1 && t.state&nested == 0 && in.Err() == nil {
		a.turnstile.CloseBlock(t.call)
		if passed, wounds = a.pass(in); passed {
			t.state &^= closed
			a.host.lines.returned(commit.Place{Attempt: in.Holder.Attempt, Grain: a.id()})
		} else {
			wounds = a.signal(a.turnstile.OpenBlock(t.call, in.Holder))
		}
	}
	a.rest()
	a.act(wounds)
	return passed
}

// install makes the draft the current version, which is tentative; a.mu is held.
func (c *cell) install() {
	c.dirty = false
	if c.versions.Submitted(c.owner) {
		c.Install()
		c.base, c.draft = c.draft, nil
	}
}

// outcomeTime is how long a block waits for the outcomes of tentative versions. A notice may be lost.
const outcomeTime = 400 * time.Millisecond

// settled waits until the attempt that has the lock may read a state; see commit.Versions.Unsettled. a.mu is held before
// and after.
func (a *activation) settled(ctx context.Context, c *cell, attempt commit.Attempt) error {
	if !c.versions.Unsettled() {
		return nil
	}
	late, cancel := context.WithTimeoutCause(ctx, outcomeTime, errTooLong)
	defer cancel()
	for c.versions.Unsettled() && late.Err() == nil {
		changed := a.change()
		a.rest()
		select {
		case <-changed:
		case <-late.Done():
		}
		a.wake()
	}
	if errors.Is(context.Cause(late), errTooLong) {
		c.versions.Trust()
	}
	if by, _ := a.turnstile.Held(); by.Attempt != attempt || ctx.Err() != nil {
		return errOver
	}
	return nil
}
