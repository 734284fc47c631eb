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

// This file contains the calls that runs and limiters (the grains that enforce rate and concurrency limits) make to each other
// outside of transactions. Thousands of runs may call one parent or one limiter at once, so it is normal that a call is refused
// with ErrOverloaded. A refused call is retried here after a random delay. The backoff of reminders has no jitter, so with it all
// refused runs would retry at the same time, at ever longer intervals.

const (
	// internalCallTimeout bounds a call between runs and limiters, including its retries.
	internalCallTimeout = 10 * time.Second
	// The delay after an ErrOverloaded is random. Its upper bound doubles with each such error, from the first of these values to
	// the second.
	initialOverloadBackoff, maxOverloadBackoff = 20 * time.Millisecond, 2 * time.Second
)

// overloadBackoff returns the delay after the given number of consecutive ErrOverloaded errors.
func overloadBackoff(overloadCount int) time.Duration {
	return 1 + rand.N(backoff.Doubled(initialOverloadBackoff, overloadCount, maxOverloadBackoff))
}

// callWithRetry calls the grain, and retries while the grain is overloaded.
func (r runRef) callWithRetry(ctx context.Context, op sagaOp, request sagaRequest) (sagaReply, error) {
	ctx, cancel := context.WithTimeout(ctx, internalCallTimeout)
	defer cancel()

	for overloadCount := 0; ; overloadCount++ {
		reply, err := r.call(ctx, op, request)
		if !errors.Is(err, wire.ErrOverloaded) || !backoff.Sleep(ctx, overloadBackoff(overloadCount)) {
			return reply, err
		}
	}
}

// callOutsideTurn calls the given runs concurrently, and lets other turns of the caller's grain run meanwhile. ok is false if
// that grain is leaving its silo.
func callOutsideTurn(ctx context.Context, runs []runRef, op sagaOp, request sagaRequest) (_ []sagaReply, _ []error, ok bool) {
	replies := make([]sagaReply, len(runs))
	errs := make([]error, len(runs))
	_, ok, _ = awaitCall(ctx, func() callResult {
		var calls sync.WaitGroup
		for i, run := range runs {
			calls.Go(func() { replies[i], errs[i] = run.callWithRetry(context.Background(), op, request) })
		}

		calls.Wait()
		return callResult{}
	})
	if !ok {
		return nil, nil, false
	}

	return replies, errs, true
}
