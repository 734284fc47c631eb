package host

import (
	"context"
	"errors"
	"time"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A retry of a call takes over the call's id (Coordinator.Resume), although the call's first execution may still be running. That
// execution normally learns of the takeover when it submits a decision. But a grain that has seen the retry refuses all attempts
// of the first execution, which may therefore never get that far. It would then repeat them until its deadline, and keep its
// grain's turn from all younger transactions. So an execution whose attempts keep being refused asks the ledger.

const (
	// takeoverAttempts is the number of attempts per inquiry. Each inquiry costs an entry in every ledger.
	takeoverAttempts = 8
	// takeoverTimeout bounds an inquiry, which also waits for ledgers that the transaction does not need.
	takeoverTimeout = time.Second
)

// checkTakeover returns the verdict for an abandoned attempt. That is v, unless the ledger reports that no further attempt can
// commit.
func checkTakeover(ctx context.Context, x *execution, v commit.Verdict) commit.Verdict {
	if !x.hasCallID || x.initiator == nil || !errors.Is(v.Err, wire.ErrAborted) || (x.retries+1)%takeoverAttempts != 0 {
		return v
	}

	x.txnMu.Lock()
	abandoned := x.txn.Attempt()
	x.txnMu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
	defer cancel()

	mutations.Probe("commit/takeover-suspected")
	r, err := x.propose(ctx, commit.Inquire{ID: abandoned.ID, N: abandoned.N})
	if err != nil || r.Code == commit.Invalid {
		return v
	}

	x.txnMu.Lock()
	defer x.txnMu.Unlock()

	x.txn.Lost() // a forgotten outcome is in doubt, because the retry may have committed
	return x.txn.Resolved(r)
}
