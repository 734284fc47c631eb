package txn

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lets a grain serve many calls with one transaction (group commit). A transaction keeps its grain's turn, so the calls
// that arrive meanwhile wait for that turn. Each of them uses its turn only to join the batch, and then waits for the turn again.
// The first call that gets the turn again commits for all of them. No timer is involved, so a lone call is not delayed.

// batchedCall is a call of a saga's grain (a run, or the limiter of saga_limiter.go) that waits to be served by a shared transaction.
type batchedCall struct {
	op      sagaOp
	request sagaRequest

	answered bool
	reply    sagaReply
}

// commitBatch serves calls in one transaction, and returns a reply for each. It may get a call again, after an error or while its
// transaction is between two attempts, so calls must be idempotent.
type commitBatch func(ctx context.Context, calls []*batchedCall) ([]sagaReply, error)

// callBatcher holds the calls that are not answered yet, in order of arrival. Only turns of its grain use it.
type callBatcher struct {
	waiting []*batchedCall
}

// serve answers a call together with others, at most limit calls per transaction. If a transaction fails, only the call that has
// begun it gets the error, because the cause may be that call's deadline.
func (b *callBatcher) serve(ctx context.Context, op sagaOp, request sagaRequest, limit int, commit commitBatch) (sagaReply, error) {
	ownCall := &batchedCall{op: op, request: request}
	b.waiting = append(b.waiting, ownCall)

	// Yield the turn, so that the calls that are waiting for it run first.
	ctx.Value(wire.WaiterKey{}).(wire.Waiter).Await(ctx, func(<-chan struct{}) {})

	for !ownCall.answered {
		if err := b.commitOldest(ctx, limit, commit); err != nil {
			b.waiting = slices.DeleteFunc(b.waiting, func(call *batchedCall) bool { return call == ownCall })
			return sagaReply{}, err
		}
	}

	return ownCall.reply, nil
}

// commitOldest answers the calls that have waited longest.
func (b *callBatcher) commitOldest(ctx context.Context, limit int, commit commitBatch) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	calls := slices.Clone(b.waiting[:min(len(b.waiting), limit)])
	replies, err := commit(ctx, calls)
	if err != nil {
		return err
	}

	for i, call := range calls {
		call.answered = true
		call.reply = replies[i]
	}
	b.waiting = slices.DeleteFunc(b.waiting, func(call *batchedCall) bool { return call.answered })

	return nil
}
