package host

import (
	"context"

	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// An external call (one that no grain has made) has an id, by which txn.Retry and txn.Outcome find out whether it has committed.
// That id belongs to the first transaction of the call's turn that commits changes. It is not known in advance which transaction
// that is. So each transaction runs under the call's id while the id is unused, and gives it back if it changes nothing. The next
// transaction continues with the following attempt number, so that its predecessor looks like an aborted attempt to all
// participants.

// reportResultToTurn tells the turn that began a transaction how it has ended. That includes whether the transaction had the call's
// id (OwnedID), and how many attempt numbers the turn has used under that id (Used).
func reportResultToTurn(x *execution, root grainhost.Root) {
	if root.Turn == nil {
		return
	}

	x.result.OwnedID = root.Own
	x.result.Used = root.Used
	if x.hasCallID {
		x.txnMu.Lock()
		x.result.Used = x.txn.Attempt().N - root.After
		x.txnMu.Unlock()
	}
	root.Turn.Ended(&x.result)
}

// lastAttemptOf returns the last attempt that one execution of a call may make, if that execution numbers its attempts from
// after+1. Each retry of the call is another execution, with its own range of attempt numbers: see attemptsPerExecution.
func lastAttemptOf(call commit.ID, after uint32) commit.Attempt {
	return commit.Attempt{ID: call, N: min(after, commit.AllAttempts-attemptsPerExecution) + attemptsPerExecution - 1}
}

// withOwnID assigns a new id to a decision that changes nothing, and is logged only to validate its reads. Under the call's id,
// it would make the ledger report the call as committed.
func withOwnID(ctx context.Context, c *Coordinator, d commit.Decision) (commit.Decision, error) {
	ids, err := c.acquireSeries(ctx, c.txnIDSource())
	if err != nil {
		return d, err
	}

	d.Attempt = commit.Attempt{ID: ids.next(), N: 1}
	d.Reply = nil
	d.HasReply = false
	return d, nil
}

// resultForAttempt returns the ledger's answer to a decision, as it applies to the attempt. The two differ only after withOwnID.
func resultForAttempt(s *submission, r commit.Result) commit.Result {
	attempt := s.branch.Holder.Attempt
	if s.decision.Attempt == attempt {
		return r
	}

	switch r.Code {
	case commit.Forgotten:
		s.Gone(s.decision.Attempt.ID.Client) // drops the ended client number, so that the next attempt registers a new one
		r = commit.Result{Code: commit.Conflict}
	case commit.Aborted, commit.Refused: // Only the new id is unusable, and the next attempt gets another.
		r = commit.Result{Code: commit.Conflict}
	}

	r.Attempt = attempt
	return r
}
