package txn

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// MaxPlan is the maximum number of calls in a [Plan].
const MaxPlan = wire.MaxPlan

// Plan lists the grains that a transaction will call, directly or through other grains. List a grain once for each call, in any
// order.
type Plan []interface{ GrainID() grains.ID }

// Planned is [Atomic] for a transaction that knows its calls in advance. Planned transactions access all grains in the same
// order, and each one releases a grain to the next transaction when its calls to that grain have returned. So transactions that
// share several busy grains do not abort each other. A plan costs one more request to each silo that it involves.
//
// The transaction releases its grain's turn while it waits to begin, and while it commits. Other calls may run on that grain
// meanwhile, so the method must expect its grain's fields to have changed when f begins and when Planned returns. Planned returns
// only after it has reacquired the turn, so a slow call to its grain can delay it beyond the end of ctx.
//
// If the calling grain has only State fields, it is released to the next transaction too, at the first call after f has changed
// it. If f uses one of these states after that, f runs again. List the grain itself in the plan to keep it until f returns.
//
// A wrong plan does not change any result, but can be much slower than no plan. A plan is ignored outside of a grain's method,
// and inside another transaction. Errors: those of Atomic, and grains.ErrTooLarge for more than MaxPlan calls.
//
// To decide whether a plan is worthwhile:
//
//   - Without contention, a plan costs about a fifth of the throughput.
//   - All frequent transactions on a busy grain need a plan, including read-only ones. So read several busy grains in a planned
//     transaction of some grain, and not in a [ReadAtomic]. A single unplanned transaction that runs continuously cancels the
//     whole gain.
//   - The plan must be correct, and its transactions must rarely fail after their first change, because the transactions queued
//     behind a failed one run again. Otherwise Atomic is as fast or faster: up to ten times on one silo in memory.
//   - Other transactions wait for a slow one for at most a second. Then they proceed, and the slow transaction may have to run
//     again.
//   - With several ledgers a plan gains almost nothing, because transactions then keep their locks.
func Planned(ctx context.Context, c grains.Caller, plan Plan, f func(context.Context) error) error {
	return plan.run(ctx, c, newClosure(f))
}

// PlannedValue is Planned for a function that returns a value.
func PlannedValue[T any](ctx context.Context, c grains.Caller, plan Plan, f func(context.Context) (T, error)) (T, error) {
	var value T
	if err := plan.run(ctx, c, newValueClosure(&value, f)); err != nil {
		var zero T
		return zero, err
	}

	return value, nil
}

func (p Plan) run(ctx context.Context, c grains.Caller, closure wire.Closure) error {
	if len(p) > MaxPlan {
		return fmt.Errorf("a plan names %d calls, and the limit is %d. Split the transaction, or use Atomic: %w", len(p), MaxPlan, grains.ErrTooLarge)
	}

	closure.Plan = make([]wire.ID, 0, len(p))
	for _, ref := range p {
		if ref != nil {
			closure.Plan = append(closure.Plan, ref.GrainID())
		}
	}

	return runTransaction(ctx, c, closure)
}
