package host

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A version is tentative from the submission of its attempt until the outcome is known. Other attempts may read it, and
// fail if it fails. This file has when they wait for the outcome instead. That only saves aborts: safety depends on
// none of it.
//
// cell.versions keeps the chain of tentative versions, each built on the one before. Undecided(a) says that the version of
// attempt a is in that chain. Unsettled says that the chain is not empty, and that a version has failed lately or the state
// is being deleted. Trust ends that caution. cell.planned is the last planned attempt that has made a version. cell.reader
// is the last attempt that has only read the cell, and has then released the lock early.

var errGivesWay = fmt.Errorf("the atomic block gives way to blocks with a plan: %w", wire.ErrAborted)

// awaitReadable waits until the attempt that has the lock may read the cell, or update it. It waits, each time within a
// limit, in three cases: an update for an earlier reader that has released the lock early; an attempt outside the grain's
// line for the outcomes of planned versions; and any attempt while commit.Versions.Unsettled holds. The gate is locked
// before and after.
func (c *cell) awaitReadable(ctx context.Context, g *gate, lines *lines, in *link.Branch, update bool) error {
	attempt := in.Holder.Attempt
	if c.dirty && c.owner == attempt {
		return nil
	}

	if attempt.N > 1 { // the attempt before is aborted, and the notice may still be on its way
		// The two flags are committed and stale.
		c.versions.Finished(commit.Attempt{ID: attempt.ID, N: attempt.N - 1}, false, false)
	}

	waited := update && g.turnstile.Passed(c.reader)
	if waited { // else this attempt could commit before the reader, which would fail, and all that depend on it too
		g.waitWhile(ctx, tuning.Get().GiveWayAfter, func() bool { return g.turnstile.Passed(c.reader) })
	}

	if c.owner != attempt && c.versions.Undecided(c.planned) && !lines.has(commit.Place{Attempt: attempt, Grain: c.key.Grain}) {
		if !c.outwaitPlanned(ctx, g, in) {
			return errGivesWay
		}
	} else if !waited && !c.versions.Unsettled() {
		return nil
	}

	if !g.waitWhile(ctx, tuning.Get().OutcomeTime, c.versions.Unsettled) && ctx.Err() == nil {
		c.versions.Trust()
	}

	// The gate was unlocked during the waits, so the attempt may have lost the lock.
	if by, _ := g.turnstile.Held(); by.Attempt != attempt || ctx.Err() != nil {
		return errOver
	}

	return nil
}

// outwaitPlanned waits until the versions of planned attempts are decided, and says whether they are. They may depend on an
// attempt that has yet to call its other grains. If an attempt outside their order read them and reached those grains first,
// the two would depend on each other.
// After a first wait it wounds the younger attempts that have released the lock early. If a second wait does not suffice,
// the caller aborts its own attempt, because the planned ones may need the locks that it holds.
func (c *cell) outwaitPlanned(ctx context.Context, g *gate, in *link.Branch) bool {
	undecided := func() bool { return c.versions.Undecided(c.planned) }
	if g.waitWhile(ctx, tuning.Get().WoundAfter, undecided) {
		return true
	}

	wounds := g.signal(g.turnstile.WoundPassed(in.Holder))
	g.unlockAndWound(wounds)
	g.lock()
	limit := tuning.Get().GiveWayAfter
	if in.Mode&link.ModePlanned == 0 { // else others may wait for the attempt itself
		limit = backoff.Doubled(limit, int(min(in.Holder.Attempt.N-1, 8)), tuning.Get().OutcomeTime)
	}

	return g.waitWhile(ctx, limit, undecided)
}
