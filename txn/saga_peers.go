package txn

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the calls by which runs and limiters reach each other outside of transactions. Thousands of runs may call one
// parent or one limiter at once, so a refusal for lack of room is normal. It is repeated after a random pause: the backoff of
// reminders has no jitter, so all refused runs would come back together, and ever more rarely.

const (
	// peerTimeout bounds such a call, with its repetitions.
	peerTimeout = 10 * time.Second
	// The pause after a refusal is below a bound that doubles between these.
	firstRefusalPause, longestRefusalPause = 20 * time.Millisecond, 2 * time.Second
)

// refusalPause returns the pause after some refusals in a row.
func refusalPause(refusals int) time.Duration {
	return 1 + rand.N(backoff.Doubled(firstRefusalPause, refusals, longestRefusalPause))
}

// callPatiently is call, and repeats it while the grain is overloaded.
func (r runRef) callPatiently(ctx context.Context, op sagaOp, q sagaRequest) (sagaReply, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()

	for refusals := 0; ; refusals++ {
		reply, err := r.call(ctx, op, q)
		if !errors.Is(err, wire.ErrOverloaded) || !backoff.Sleep(ctx, refusalPause(refusals)) {
			return reply, err
		}
	}
}

// callOutsideTurn calls some runs at once, and lets other turns of the caller's grain run meanwhile. ok is false if that grain
// leaves its silo.
func callOutsideTurn(ctx context.Context, runs []runRef, op sagaOp, q sagaRequest) (_ []sagaReply, _ []error, ok bool) {
	replies := make([]sagaReply, len(runs))
	errs := make([]error, len(runs))
	_, ok, _ = awaitCall(ctx, func() callResult {
		var calls sync.WaitGroup
		for i, run := range runs {
			calls.Go(func() { replies[i], errs[i] = run.callPatiently(context.Background(), op, q) })
		}

		calls.Wait()
		return callResult{}
	})
	if !ok {
		return nil, nil, false
	}

	return replies, errs, true
}
