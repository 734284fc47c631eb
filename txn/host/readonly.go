package host

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file ends attempts that have changed nothing. They require no entry in the log: the leader reports whether their reads are
// current (validateReads). For a state that changes continuously, that would fail forever. So a transaction that is expected to
// change nothing then takes a cut (a snapshot) of what it has read (requestCut, takeCut), and its next attempt reads from that cut.
// Other transactions, and those that get no cut, fall back to locks and an entry (useLocks).

// checksFormat is the first format of entries with checks of variables (validated reads) and patches of states.
const checksFormat = 5

// readOnlyState is the state that an execution keeps for attempts that only read.
type readOnlyState struct {
	// needsEntry reports that an attempt which has read states is decided by an entry, even if it has changed nothing.
	needsEntry bool
	// checksInconclusive reports that the ledger could not determine whether the last checks hold. The next attempt logs an
	// entry, which starts the ledger's record of changes.
	checksInconclusive bool
	// expectsNoChange reports that the transaction is expected to change nothing.
	expectsNoChange bool
	// failedCuts counts the failed attempts that a cut should have helped. At tuning.Values.CutTries, the transaction uses locks.
	failedCuts uint8
	// cut is nil unless attempts read without locks.
	cut *cut
	// staleReads lists the states that the participants of an abandoned attempt must load again.
	staleReads []commit.Read
	// copies holds snapshots of the variables that the transaction reads. It is nil until a check of a txn.ReadAtomic has failed.
	copies *link.Copies
}

// cut is the snapshot that the transaction's attempts read.
type cut struct {
	commit.Cut
	// needsRetake reports that the cut must be taken again before the next attempt. checks are the last attempt's reads of
	// variables.
	needsRetake bool
	checks      []commit.Check
}

// ErrNoChecks is the error of a validated read of a variable before checksFormat.
// Its text reaches nodes of other releases, so it must not change.
var ErrNoChecks = fmt.Errorf("reads of variables cannot be validated while a silo, or the client that began the block, runs an "+
	"older release. Upgrade them: %w", wire.ErrUnsupported)

// mode returns the flags that the calls of the next attempt carry. ModeChecks and ModeDeletes announce features that all silos
// support. With ModeLight, a grain that was only read is unlocked when its call returns. With ModeCut, the attempt reads the cut
// and takes no lock. ModePass allows early lock release.
func (x *execution) mode() (m link.Mode) {
	switch format := x.Format(); {
	case format >= commit.DeleteFormat:
		m = link.ModeChecks | link.ModeDeletes
	case format >= checksFormat:
		m = link.ModeChecks
	}

	if x.closure.ReadOnly {
		m |= link.ModeReadOnly
	}
	if x.expectsNoChange && !x.needsEntry && !x.planned && (x.cut != nil || tuning.Get().LightReads) {
		m |= link.ModeLight
	}
	if x.cut != nil {
		m |= link.ModeCut
	}
	if x.mayReleaseEarly() {
		m |= link.ModePass
	}
	if x.planned {
		m |= link.ModePlanned
	}

	return m
}

// mayOnlyValidate reports whether a decision without changes can be validated without a log entry.
func (x *execution) mayOnlyValidate(d commit.Decision) bool {
	if len(d.Reads) > 0 && (x.needsEntry || x.planned) { // the versions that a planned attempt has read are seldom decided yet
		return false
	}
	return !x.checksInconclusive || len(d.Checks) == 0
}

// commitByValidation decides an attempt without changes by validating its reads, instead of logging an entry.
func (x *execution) commitByValidation(ctx context.Context, branch *link.Branch, d commit.Decision) (v commit.Verdict) {
	x.notifyParticipants(branch, link.Notice{Kind: link.NoticeSubmitted, Attempt: d.Attempt})
	result := commit.Result{Code: commit.Committed, Attempt: d.Attempt}
	kind := link.NoticeCommitted
	err := x.validateReads(ctx, branch, d.Reads)
	if err != nil {
		result.Code = commit.Conflict
		kind = link.NoticeAborted
	}

	branch.With(func(b *commit.Block) { v = b.Resolved(result) })
	v.Err = err
	if errors.Is(err, wire.ErrDenied) {
		v.Action = commit.Fail
	}

	x.endAttempt(branch, link.Notice{Kind: kind, Attempt: d.Attempt})
	return v
}

// validate returns nil if everything that the attempt has read is committed and current, and a conflict otherwise.
func (x *execution) validate(ctx context.Context, branch *link.Branch) error {
	var reads []commit.Read
	branch.With(func(b *commit.Block) { reads = b.Reads() })
	return x.validateReads(ctx, branch, reads)
}

// validateReads returns nil if reads and the attempt's checks were all current at one moment during the transaction. Otherwise it
// returns a commit.ErrConflict, and chooses how the next attempt reads: from a cut, from copies of variables, or with locks.
//
// The leader's reply lists the states that have other versions now (Stale), and its position (Since.Pos). Since.Changed reports
// that a check has failed, and Since.Missed that the ledger does not remember far enough back to tell. Branch.Settled reports
// that all checks of the attempt are of copies of variables that the ledger has brought to one position. Those checks need no
// validation by themselves.
func (x *execution) validateReads(ctx context.Context, branch *link.Branch, reads []commit.Read) error {
	if len(reads) == 0 && branch.Settled() {
		return nil
	}

	request := &link.LeaderRequest{Op: link.OpValidate, Reads: reads, Checks: branch.Checks()}
	checksMovedToCut := false // whether a check must hold from an earlier position, that of the cut, than it would with locks

	// If the cut has all versions that were read, the states were current at the cut, and only the variables are left to
	// check. That requires the cut's position in ledger 0, which is 0 if it is unknown.
	if x.cut != nil && len(reads) > 0 && x.cut.Covers(reads) && (len(request.Checks) == 0 || x.cut.Pos > 0) {
		if len(request.Checks) == 0 || branch.Settled() && x.cut.isAt(request.Checks) {
			return nil
		}

		request.Reads = nil
		for i := range request.Checks { // the variables must be what they were at the cut
			checksMovedToCut = checksMovedToCut || request.Checks[i].At > x.cut.Pos
			request.Checks[i].At = min(request.Checks[i].At, x.cut.Pos)
		}
	}

	willUseCut := len(reads) > 0 && x.mayReadCut(branch) // after a conflict, the next attempt would read a cut
	if x.copies != nil && !willUseCut {
		request.Copies = x.copies.Positions()
	}

	reply, err := x.doRouted(ctx, request)
	if err != nil {
		x.needsEntry, x.checksInconclusive, x.cut = true, true, nil // the request may have been too large
		return fmt.Errorf("validating what was read: %w: %w", commit.ErrConflict, err)
	}

	if willUseCut && (len(reply.Stale) > 0 || reply.Since.Changed) {
		return x.prepareAfterConflict(reads, request.Checks, reply, checksMovedToCut)
	}

	if len(reply.Stale) > 0 {
		if x.needsEntry { // the first time, a writer was probably just faster
			x.staleReads = reply.Stale
		}
		x.useLocks()
		return fmt.Errorf("%w: %v", commit.ErrConflict, reply.Stale[0].Key)
	}

	if !reply.Since.Changed {
		return nil
	}

	if checksMovedToCut { // no newer cut would follow
		x.useLocks()
	}

	x.afterPos = max(x.afterPos, reply.Since.Pos)
	switch {
	case reply.Since.Missed:
		x.checksInconclusive, x.copies, x.cut = true, nil, nil
	case x.copies != nil && x.copies.Advance(request.Copies, reply.Since) == nil: // the reply's deltas bring the copies to one position
	case x.closure.ReadOnly: // the next attempt copies the variables that it reads
		x.copies = &link.Copies{}
	}

	return errVariableConflict
}

var errVariableConflict = fmt.Errorf("%w: a variable that it has read", commit.ErrConflict)

// isAt reports whether checks all refer to exactly the cut's position.
func (c *cut) isAt(checks []commit.Check) bool {
	return c.Moment == commit.CutAt && !slices.ContainsFunc(checks, func(check commit.Check) bool { return check.At != c.Pos })
}

// mayReadCut reports whether the attempt that follows the attempt of branch may read a cut. It may not if this attempt has changed
// something, or was refused a change because it read a cut itself.
func (x *execution) mayReadCut(branch *link.Branch) (allowed bool) {
	if x.expectsNoChange && !x.needsEntry && x.planner == nil && !branch.Refused() {
		branch.With(func(b *commit.Block) { allowed = !b.Changes() })
	}
	return allowed
}

// useLocks makes the next attempts lock what they read, and log entries.
func (x *execution) useLocks() { x.needsEntry, x.copies, x.cut = true, nil, nil }

// prepareAfterAbort prepares the attempt after one that was wounded (aborted for an older transaction), or saw a state change
// between two calls, or lost a participant.
func (x *execution) prepareAfterAbort(branch *link.Branch, abortCause error) {
	wounded := errors.Is(abortCause, commit.ErrWounded)
	switch {
	case !x.mayReadCut(branch):
		x.needsEntry, x.cut = true, nil
	case !wounded || x.cut == nil: // otherwise the cut is still valid, and the transaction will eventually be the oldest
		var reads []commit.Read
		branch.With(func(b *commit.Block) { reads = b.Reads() })
		x.requestCut(reads, branch.Checks(), !wounded)
	}
}

// prepareAfterConflict prepares the attempt after one whose validation has failed, and returns the conflict.
func (x *execution) prepareAfterConflict(reads []commit.Read, checks []commit.Check, reply *link.LeaderReply, checksMovedToCut bool) error {
	if reply.Since.Changed && x.copies == nil && x.closure.ReadOnly {
		x.copies = &link.Copies{}
	}

	// A conflict on a variable alone does not count as a failure, because locks would not help with it.
	x.requestCut(reads, checks, len(reply.Stale) > 0 || checksMovedToCut)
	x.afterPos = max(x.afterPos, reply.Since.Pos)
	if reply.Since.Missed {
		x.checksInconclusive, x.copies, x.cut = true, nil, nil
	}

	if len(reply.Stale) > 0 {
		return fmt.Errorf("%w: %v", commit.ErrConflict, reply.Stale[0].Key)
	}

	return errVariableConflict
}

// requestCut records that the next attempt requires a new cut, with reads in it. The cut keeps the states of earlier attempts too.
// If too many attempts have counted as failures, the transaction uses locks instead.
func (x *execution) requestCut(reads []commit.Read, checks []commit.Check, countsAsFailure bool) {
	if countsAsFailure {
		x.failedCuts++
	}

	if x.failedCuts >= tuning.Get().CutTries {
		x.useLocks()
		return
	}

	if x.cut == nil {
		x.cut = &cut{}
	}

	x.cut.Add(reads)
	x.cut.Moment, x.cut.needsRetake, x.cut.checks = commit.NoCut, len(x.cut.Versions) > 0, checks
}

// takeCut takes the cut that requestCut has requested, if any: the leader keeps the current values of its states, and answers with
// the versions that differ from those asked for. The reply also brings the copies of variables to the cut. If it cannot, the next
// attempt copies them again.
func (x *execution) takeCut(ctx context.Context) {
	c := x.cut
	if c == nil || !c.needsRetake {
		return
	}

	request := &link.LeaderRequest{Op: link.OpValidate, Cut: x.id, Reads: c.Reads(), Checks: c.checks}
	if x.copies != nil && len(c.checks) > 0 {
		request.Copies = x.copies.Positions()
	}

	reply, err := x.doRouted(ctx, request)
	if err != nil || reply.Cut == commit.NoCut {
		x.useLocks()
		return
	}

	c.Add(reply.Stale)
	c.Moment, c.Pos, c.needsRetake = reply.Cut, reply.Since.Pos, false
	if len(c.checks) > 0 {
		x.afterPos = max(x.afterPos, c.Pos)
	}
	if len(request.Copies) > 0 && (reply.Since.Missed || x.copies.Advance(request.Copies, reply.Since) != nil) {
		x.copies = &link.Copies{}
	}
}
