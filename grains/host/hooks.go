package host

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the code that the turns of hooks share: the turn that activates a grain (startup.go), and the turns of HandOver
// and OnDeactivate (deactivate.go). Such a turn serves no call. It runs on a goroutine of its own, and is never yielded, not even
// between the attempts of a transaction, because no method may run concurrently with a hook.
//
// Transactions may wait for a hook while they hold locks, which wound-wait cannot see. So the transactions that a hook leads to count
// as older than those of methods (see HeadStart).

// hookCall is set in the call number of a hook's turn, so that other silos recognize the turn in a chain. The numbers of ordinary
// calls are far lower.
const hookCall commit.CallID = 1 << 62

// headStart is the age that one waiting hook adds to a transaction. It is longer than any transaction is expected to take.
const headStart = time.Hour

// HeadStart returns how much is added to the age of a transaction that begins under ctx. The amount grows with each hook that
// waits for the transaction, so that the transaction wounds (aborts) the transactions that wait for those hooks.
func HeadStart(ctx context.Context) (age time.Duration) {
	for t := turnOf(ctx); t != nil; t = t.callerTurn {
		if t.isHook() {
			age += headStart
		}
		for _, l := range t.chain {
			if l.Call&hookCall != 0 {
				age += headStart
			}
		}
	}

	return age
}

func (t *turn) isHook() bool { return t.call&hookCall != 0 }

// newHookTurn returns a turn for a hook. method only gives it a name.
func (a *activation) newHookTurn(ctx context.Context, method wire.Handler, traits trait) *turn {
	a.host.table.shards[a.shard].nonCalls.Add(1) // so that Host.Arrived does not count its number as a call

	return &turn{
		Context: ctx, activation: a, call: a.host.table.number(a.shard) | hookCall, method: method, traits: traits,
		state: nested, startedAt: compactTimeOf(a.host.Now()), // yieldForOneCall refuses a nested turn
	}
}

// The methods that stand for the hooks in errors and reports.
var (
	activationHook   = namedMethod("activation")
	handOverHook     = namedMethod("HandOver")
	onDeactivateHook = namedMethod("OnDeactivate")
)

func namedMethod(name string) wire.Handler {
	return &wire.Method[struct{}, struct{}]{Name: name, Args: wire.EmptyCodec, Result: wire.EmptyCodec}
}

// runHook calls f in the turn t. If f ignores the end of its context, it is abandoned, and the activation is fenced.
func (a *activation) runHook(t *turn, f func(context.Context) error) (abandoned bool, _ error) {
	name := t.method.Info().Name

	var err error = &wire.CallError{To: a.id(), Method: name, Cause: wire.ErrPanic, Detail: "it has ended its goroutine"}
	returned := wire.RunOrAbandon(t.Context, func() {
		defer t.finishHook()
		err = a.guard(name, func() error { return f(t) })
	})
	if returned {
		return false, err
	}

	reason := fmt.Errorf("%s of %s ignores the end of its context and was abandoned: %w", name, a.id(), t.Context.Err())
	a.scheduler.markKilled()
	_ = t.fence(reason)

	return true, reason
}

// finishHook ends the context of a hook that has returned, and waits for the goroutines that still hold its turn. It polls,
// because such goroutines are rare.
func (t *turn) finishHook() {
	t.finish()
	for t.holdCount.Load() > 0 && t.fenceError() == nil {
		time.Sleep(time.Millisecond)
	}
}

// enterHook gives the turn to a hook, which never has to wait. nestedIn is the call that has the turn and waits for the hook, or
// 0 if the last turn has ended. The scheduler is locked.
func (sched *scheduler) enterHook(t *turn, nestedIn commit.CallID) {
	sched.turnstile.Arrive(t.call, commit.Holder{}, nestedIn)
	sched.turns = append(sched.turns, t)
	sched.turnHolders = append(sched.turnHolders, t.call)
}

// lockHolder returns the commit.Holder with which an attempt requests the lock of the state in t. A turn that does not yield,
// such as a hook's, is never wounded at its own grain, because the older transaction could not run anyway.
func (t *turn) lockHolder(branch *link.Branch) commit.Holder {
	if !t.mayYield() {
		return commit.Holder{Attempt: branch.Holder.Attempt}
	}

	return branch.Holder
}

// detachedContext takes its cancellation from the embedded context, which has no values, and its values from another context.
type detachedContext struct {
	context.Context
	values context.Context
}

func (c *detachedContext) Value(key any) any {
	if own := c.Context.Value(key); own != nil { // package context asks for the nearest context that can be cancelled
		return own
	}

	return c.values.Value(key)
}
