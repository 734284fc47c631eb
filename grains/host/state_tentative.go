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

// A version is tentative from the submission of its attempt until the outcome is known. Other attempts may read it, and fail if
// it fails. This file decides when they wait for the outcome instead. Waiting only avoids aborts: safety does not depend on it.
//
// For each field of transactional state, cell.versions keeps the chain of tentative versions, each built on the one before.
// Undecided(a) reports whether the version of attempt a is in that chain. Unsettled reports whether the chain is not empty, and
// either a version has failed recently or the state is being deleted. Trust clears that condition. cell.planned is the last
// planned attempt (plan.go) that has written a version. cell.reader is the last attempt that has only read the cell, and has then
// released the lock early. Turnstile.Passed is true for it until it is known to be submitted or finished.

var errYieldsToPlans = fmt.Errorf("the transaction yielded to planned transactions: %w", wire.ErrAborted)

// awaitReadable waits until the attempt that has the lock may read the cell, or update it. It waits in three cases, each with a
// timeout:
//   - An update waits for an earlier reader that has released the lock early.
//   - An attempt that is not in the grain's plan queue waits for the outcomes of planned versions.
//   - Any attempt waits while commit.Versions.Unsettled is true.
//
// The scheduler is locked before and after.
func (c *cell) awaitReadable(ctx context.Context, sched *scheduler, queues *planQueues, branch *link.Branch, forUpdate bool) error {
	attempt := branch.Holder.Attempt
	if c.dirty && c.owner == attempt {
		return nil
	}

	if attempt.N > 1 { // the previous attempt is aborted, and its notice may not have arrived yet
		// The two flags of Finished are named committed and stale.
		c.versions.Finished(commit.Attempt{ID: attempt.ID, N: attempt.N - 1}, false, false)
	}

	waited := forUpdate && sched.turnstile.Passed(c.reader)
	if waited { // otherwise this attempt could commit before the reader, which would then fail with all its dependents
		sched.waitWhile(ctx, tuning.Get().GiveWayAfter, func() bool { return sched.turnstile.Passed(c.reader) })
	}

	if c.owner != attempt && c.versions.Undecided(c.planned) && !queues.has(commit.Place{Attempt: attempt, Grain: c.key.Grain}) {
		if !c.awaitPlannedOutcomes(ctx, sched, branch) {
			return errYieldsToPlans
		}
	} else if !waited && !c.versions.Unsettled() {
		return nil
	}

	if !sched.waitWhile(ctx, tuning.Get().OutcomeTime, c.versions.Unsettled) && ctx.Err() == nil {
		c.versions.Trust()
	}

	// The scheduler was unlocked during the waits, so the attempt may have lost the lock.
	if holder, _ := sched.turnstile.Held(); holder.Attempt != attempt || ctx.Err() != nil {
		return errAttemptOver
	}

	return nil
}

// awaitPlannedOutcomes waits until the versions of planned attempts are decided, and reports whether they are. They may depend on
// an attempt that has yet to call its other grains. If an attempt outside the planned order read them and reached those grains
// first, the two attempts would depend on each other.
//
// After a first wait it wounds (aborts) the younger attempts that have released the lock early. If a second wait does not suffice, the
// caller aborts its own attempt, because the planned attempts may need the locks that it holds.
func (c *cell) awaitPlannedOutcomes(ctx context.Context, sched *scheduler, branch *link.Branch) bool {
	undecided := func() bool { return c.versions.Undecided(c.planned) }
	if sched.waitWhile(ctx, tuning.Get().WoundAfter, undecided) {
		return true
	}

	wounds := sched.signal(sched.turnstile.WoundPassed(branch.Holder))
	sched.unlockAndWound(wounds)
	sched.lock()
	limit := tuning.Get().GiveWayAfter
	if branch.Mode&link.ModePlanned == 0 { // a planned attempt does not wait longer, because others may be waiting for it
		limit = backoff.Doubled(limit, int(min(branch.Holder.Attempt.N-1, 8)), tuning.Get().OutcomeTime)
	}

	return sched.waitWhile(ctx, limit, undecided)
}
