package host

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// An attempt that has changed nothing requires no entry: the leader says whether what it has read is current. A state that
// changes all the time would never be. So after such an answer the block locks what it reads and has an entry, like others.

// checksFormat is the first form of entries with checks of variables and patches of states.
const checksFormat = 5

// reading is what an execution keeps for attempts that only read.
type reading struct {
	// logs says that attempts which read states have entries.
	logs bool
	// missed says that the ledger could not tell whether the last checks hold. The next attempt logs an entry, which starts
	// the ledger's record of changes.
	missed bool
	// light says that the block is expected to change nothing.
	light bool
	// stale is what the participants of an abandoned attempt are to load again.
	stale []commit.Read
	// copies is nil until a check of a txn.ReadAtomic has failed.
	copies *link.Copies
}

// ErrNoChecks is the error of a validated read of a variable before checksFormat.
var ErrNoChecks = fmt.Errorf("reads of variables cannot be validated while a silo, or the client that began the block, runs an "+
	"older release. Upgrade them: %w", wire.ErrUnsupported)

// mode is that of the next attempt.
func (x *execution) mode() (m link.Mode) {
	if x.Format() >= checksFormat {
		m |= link.ModeChecks
	}
	if x.cl.ReadOnly {
		m |= link.ModeReadOnly
	}
	if x.light && !x.logs && !x.planned {
		m |= link.ModeLight
	}
	if x.passes() {
		m |= link.ModePass
	}
	if x.planned {
		m |= link.ModePlanned
	}
	return m
}

// mayAsk says whether a decision without changes goes without an entry.
func (x *execution) mayAsk(d commit.Decision) bool {
	switch {
	case x.rooted && !x.light: // a retry of the call must not run the method again
		return false
	case len(d.Reads) > 0 && (x.logs || x.planned): // what a planned attempt has read is seldom decided yet
		return false
	}
	return !x.missed || len(d.Checks) == 0
}

// ask has a decision without changes validated, in place of an entry.
func (x *execution) ask(ctx context.Context, branch *link.Branch, d commit.Decision) (v commit.Verdict) {
	x.tell(branch, link.Notice{Kind: link.NoticeSubmitted, Attempt: d.Attempt})
	result, kind := commit.Result{Code: commit.Committed, Attempt: d.Attempt}, link.NoticeCommitted
	err := x.holds(ctx, branch, d.Reads)
	if err != nil {
		result.Code, kind = commit.Conflict, link.NoticeAborted
	}
	branch.With(func(b *commit.Block) { v = b.Resolved(result) })
	if v.Err = err; errors.Is(err, wire.ErrDenied) {
		v.Action = commit.Fail
	}
	x.end(branch, link.Notice{Kind: kind, Attempt: d.Attempt})
	return v
}

// validate says whether all that the attempt has read is committed and current; conflict if not.
func (x *execution) validate(ctx context.Context, branch *link.Branch) error {
	var reads []commit.Read
	branch.With(func(b *commit.Block) { reads = b.Reads() })
	return x.holds(ctx, branch, reads)
}

// holds returns nil if reads and the attempt's checks held at one moment of the block, and else a commit.ErrConflict. It prepares the next
// attempt for that.
func (x *execution) holds(ctx context.Context, branch *link.Branch, reads []commit.Read) error {
	if len(reads) == 0 && branch.Settled() {
		return nil
	}
	request := &link.LeaderRequest{Op: link.OpValidate, Reads: reads, Checks: branch.Checks()}
	if x.copies != nil {
		request.Copies = x.copies.Positions()
	}
	reply, err := x.do(ctx, request)
	if err != nil {
		x.logs, x.missed = true, true // the question may be too large
		return fmt.Errorf("validating what was read: %w: %w", commit.ErrConflict, err)
	}
	if len(reply.Stale) > 0 {
		if x.logs { // the first time, a writer has probably just been faster
			x.stale = reply.Stale
		}
		x.logs, x.copies = true, nil
		return fmt.Errorf("%w: %v", commit.ErrConflict, reply.Stale[0].Key)
	}
	if !reply.Since.Changed {
		return nil
	}
	x.after = max(x.after, reply.Since.Pos)
	switch {
	case reply.Since.Missed:
		x.missed, x.copies = true, nil
	case x.copies != nil && x.copies.Advance(request.Copies, reply.Since) == nil: // they are settled
	case x.cl.ReadOnly:
		x.copies = &link.Copies{}
	}
	return fmt.Errorf("%w: a variable that it has read", commit.ErrConflict)
}
