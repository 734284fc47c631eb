package txn

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// MaxPlan is how many calls a [Plan] may name.
const MaxPlan = wire.MaxPlan

// Plan names the grains that a block will call, itself or through other grains: once for each call, in any order.
type Plan []interface{ GrainID() grains.ID }

// Planned is [Atomic] for a block that knows its calls beforehand. Planned blocks take their turns at all grains in one order,
// and each passes a grain on to the next when its calls there have returned. So blocks that share several busy grains do not
// undo each other. A plan costs one more request to each silo that it names.
//
// The block gives up its grain's turn while it waits to begin, and while it is committed. Other calls may run there
// meanwhile, so the method must expect its grain's fields to have changed when f begins and when Planned returns.
// Planned returns only with the turn, so a slow call at its grain can delay it beyond the end of ctx.
//
// If the grain has no other fields than States, it is passed on too, at the first call after f has changed it. If f uses one
// of them after that, it runs again. Name the grain itself in the plan to keep it until f returns.
//
// A wrong plan changes no result, but can be much slower than none. A plan is ignored outside of a grain's method, and inside another
// block. Errors: those of Atomic, and grains.ErrTooLarge for more than MaxPlan calls.
//
// Whether a plan pays:
//
//   - Where nothing is busy, it costs about a fifth of the throughput.
//   - All frequent blocks of a busy grain need one, also those that only read. So read several busy grains in a planned
//     block of some grain, and not in a [ReadAtomic]. One block without a plan that runs all the time takes the whole
//     gain away.
//   - The plan must be right, and its blocks must seldom fail after their first change, because the blocks behind a
//     failed one run again. Otherwise Atomic is as fast or faster: up to ten times on one silo in memory.
//   - Others wait for a slow block for a second at most. Then they go ahead, and the slow block may have to run again.
//   - With several ledgers it gains next to nothing, because blocks keep their locks there.
func Planned(ctx context.Context, c grains.Caller, plan Plan, f func(context.Context) error) error {
	return plan.run(ctx, c, closure(f))
}

// PlannedValue is Planned for a function that returns a value.
func PlannedValue[T any](ctx context.Context, c grains.Caller, plan Plan, f func(context.Context) (T, error)) (T, error) {
	var value T
	if err := plan.run(ctx, c, valueClosure(&value, f)); err != nil {
		var none T
		return none, err
	}

	return value, nil
}

func (p Plan) run(ctx context.Context, c grains.Caller, block wire.Closure) error {
	if len(p) > MaxPlan {
		return fmt.Errorf("a plan names %d calls, and the limit is %d. Split the block, or use Atomic: %w", len(p), MaxPlan, grains.ErrTooLarge)
	}

	block.Plan = make([]wire.ID, 0, len(p))
	for _, ref := range p {
		if ref != nil {
			block.Plan = append(block.Plan, ref.GrainID())
		}
	}

	return runTransaction(ctx, c, block)
}
