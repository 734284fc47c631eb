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
	passed, out := a.turnstile.Pass(attempt)
	if !passed {
		return nil
	}
	t.in.Passed(a.id())
	for _, c := range a.cells {
		if c.dirty && c.owner == attempt {
			c.install()
		}
	}
	return a.signal(out)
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
