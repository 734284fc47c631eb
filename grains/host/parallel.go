package host

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file is the host's side of grains.Parallel. While a method waits there outside of transactions, its turn has the flag
// inParallel. Any use of the turn's context then comes from one of the parallel functions, which neither yield the turn nor
// take it back. The flag is on the turn and not in a context, because a function may use the context of the enclosing method.

// errStateInParallel matches wire.ErrUnsupported, which makes package wire store a parallel function's durable call at the called
// grain, instead of at the calling grain.
var errStateInParallel = fmt.Errorf("a function of grains.Parallel cannot use the state of the grain that runs it. "+
	"Begin the transaction first, use the state in it, and call Parallel inside it for the calls: %w", wire.ErrUnsupported)

// AwaitParallel calls wait, which runs the functions of grains.Parallel. A reentrant method yields its turn meanwhile.
func (a *activation) AwaitParallel(ctx context.Context, wait func()) error {
	t := turnOf(ctx)
	if t == nil || t.activation != a {
		wait()
		return nil
	}

	stopwatchOf(t).pause()
	defer stopwatchOf(t).restart()

	// A method that was assumed to be a single transaction may have yielded its turn early, and takes it back here. The
	// functions report a fenced turn themselves.
	a.checkSingleTxn(ctx, t)

	inTransaction := t.branch != nil || t.openBranch.Load() != nil || wire.BlockOf(ctx) != nil
	if inTransaction {
		wait()
		return a.mayContinue(ctx)
	}

	alreadyWaits := t.flags.set(inParallel)
	if alreadyWaits {
		wait()
		return a.mayContinue(ctx)
	}

	hasYielded := t.traits&reentrant != 0 && a.scheduler.yieldForOneCall(t)
	wait()
	t.flags.clear(inParallel)
	if hasYielded {
		a.scheduler.reacquire(t, commit.Holder{})
	}

	return a.mayContinue(ctx)
}

// warnOfGoroutines logs once for each reentrant method that its goroutines have made calls at the same time. grainc cannot see all
// such code.
func (t *turn) warnOfGoroutines() {
	if !t.flags.has(waitsConcurrently) || t.method == nil {
		return
	}

	a := t.activation
	info := t.method.Info()
	_, warned := a.host.fanOutMethods.LoadOrStore(methodKey{a.id().Kind(), info.Number}, true)
	if !warned {
		a.host.Logger.Warn("goroutines of a reentrant method make calls, so other turns can run beside the method's own code. Use grains.Parallel",
			"kind", a.id().Kind(), "method", info.Name)
	}
}

// waitsInParallel reports whether t is a turn of the activation a, and its method waits in grains.Parallel, outside of
// transactions. t may be nil.
func (t *turn) waitsInParallel(a *activation) bool {
	return t != nil && t.activation == a && t.flags.has(inParallel)
}

// parallelOpener is the Opener of a transaction that a function of grains.Parallel begins. The transaction belongs to the call
// that the turn serves, but does not hold the turn, so several can be open at a time.
type parallelOpener struct{ *turn }

// Root implements Opener. The transaction is only a part of the call, and never gets the call's id.
func (o parallelOpener) Root() Root { return o.partRoot() }

// Below implements Opener. It derives the context of an attempt.
func (parallelOpener) Below(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	return context.WithCancelCause(ctx)
}

// Open implements Opener.
func (parallelOpener) Open(*link.Branch) {}

// Close implements Opener.
func (parallelOpener) Close(*link.Branch) {}

// Yield implements Opener.
func (o parallelOpener) Yield(commit.Holder) error { return o.activation.mayContinue(o.turn) }

// Queue implements Opener.
func (o parallelOpener) Queue(ctx context.Context, _ commit.Holder, wait func()) error {
	wait()
	return o.activation.mayContinue(ctx)
}

// Submitted implements Opener.
func (parallelOpener) Submitted(bool) {}

// Planner implements Opener. A transaction with a plan (plan.go) needs the turn.
func (parallelOpener) Planner([]wire.ID) Planner { return nil }
