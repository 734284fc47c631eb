package host

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here is when an attempt waits for outcomes instead of reading a tentative version. Safety depends on none of it.

var errGivesWay = fmt.Errorf("the atomic block gives way to blocks with a plan: %w", wire.ErrAborted)

// readable waits until the attempt that has the lock may read a state, or update it. a.mu is held before and after.
func (a *activation) awaitReadable(ctx context.Context, c *cell, in *link.Branch, update bool) error {
	attempt := in.Holder.Attempt
	if c.dirty && c.owner == attempt {
		return nil
	}
	if attempt.N > 1 { // the attempt before is aborted, and the notice may still be on its way
		c.versions.Finished(commit.Attempt{ID: attempt.ID, N: attempt.N - 1}, false, false)
	}
	waited := update && a.turnstile.Passed(c.reader)
	if waited { // nothing would keep this attempt's decision from overtaking the reader's, and all behind that would fail
		a.waitWhile(ctx, tuning.Get().GiveWayAfter, func() bool { return a.turnstile.Passed(c.reader) })
	}
	if c.owner != attempt && c.versions.Undecided(c.planned) && !a.host.lines.has(commit.Place{Attempt: attempt, Grain: a.id()}) {
		if !a.outwaitPlanned(ctx, c, in) {
			return errGivesWay
		}
	} else if !waited && !c.versions.Unsettled() {
		return nil
	}
	if !a.waitWhile(ctx, tuning.Get().OutcomeTime, c.versions.Unsettled) && ctx.Err() == nil {
		c.versions.Trust()
	}
	if by, _ := a.turnstile.Held(); by.Attempt != attempt || ctx.Err() != nil {
		return errOver
	}
	return nil
}

// outwaitPlanned waits until the versions of planned attempts are decided, and says whether they are. They may depend on an
// attempt that has yet to call its other grains. If one outside their order read them and got there first, the two would
// depend on each other.
func (a *activation) outwaitPlanned(ctx context.Context, c *cell, in *link.Branch) bool {
	undecided := func() bool { return c.versions.Undecided(c.planned) }
	if a.waitWhile(ctx, tuning.Get().WoundAfter, undecided) {
		return true
	}
	wounds := a.signal(a.turnstile.WoundPassed(in.Holder))
	a.unlock()
	a.wound(wounds)
	a.lock()
	patience := tuning.Get().GiveWayAfter
	if in.Mode&link.ModePlanned == 0 { // else others may wait for the attempt itself
		patience = backoff.Doubled(patience, int(min(in.Holder.Attempt.N-1, 8)), tuning.Get().OutcomeTime)
	}
	return a.waitWhile(ctx, patience, undecided)
}

// waitWhile says whether a condition that notices change has ceased to hold in time. a.mu is held before and after.
func (a *activation) waitWhile(ctx context.Context, limit time.Duration, holds func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for holds() {
		link.BranchOf(wire.BlockOf(ctx)).Waits()
		if ctx.Err() != nil {
			return false
		}
		changed := a.change()
		a.unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		a.lock()
	}
	return true
}
