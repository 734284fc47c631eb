package host

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An activation is the wire.Engine of its grain: the grain's calls, transactions and uses of variables and views go through these
// methods. They call mayContinue before they begin anything, and again after each wait. So a grain has no effects once its silo
// has lost it.

// Call implements wire.Engine. A grain's call is not an external call, so it has no id of its own.
func (a *activation) Call(ctx context.Context, target wire.ID, c wire.Invocation) error {
	if len(a.host.Outgoing) > 0 {
		return wire.InterceptOutgoing(ctx, a.host.Outgoing, a, a.id(), target, c,
			func(ctx context.Context, e wire.Engine, target wire.ID, c wire.Invocation) error {
				return e.(*activation).call(ctx, target, c, wire.BlockID{}, false)
			})
	}

	return a.call(ctx, target, c, wire.BlockID{}, false)
}

// call is Call without interceptors.
func (a *activation) call(ctx context.Context, target wire.ID, c wire.Invocation, root wire.BlockID, retry bool) error {
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	t := turnOf(ctx)
	isOwnTurn := t != nil && t.activation == a
	if isOwnTurn {
		// If a planned transaction that began in this turn makes the call, PassOwn may first release this grain's lock early
		// (plan.go).
		if branch := t.openBranch.Load(); branch != nil && branch.PassOwn != nil && branch == link.BranchOf(wire.BlockOf(ctx)) {
			branch.PassOwn(branch, target)
		}
	}
	if isOwnTurn && t.traits&activating != 0 && !c.Traits().OneWay {
		stop := a.scheduler.woundWaiters()
		defer stop()
	}

	var err error
	if isOwnTurn && t.traits&reentrant != 0 && !c.Traits().OneWay {
		err = a.scheduler.withoutTurn(ctx, t, func() error { return a.host.call(ctx, a, target, c, root, retry) })
		t.warnOfGoroutines()
	} else {
		err = a.host.call(ctx, a, target, c, root, retry)
	}

	// A readonly method cannot store a durable call itself, and a hook that waits for the method cannot store it either.
	if isOwnTurn && t.traits&readOnly != 0 && t.branch != nil && errors.Is(err, wire.ErrCycle) && wire.IsAboutReminders(c.Method()) {
		err = fmt.Errorf("a readonly method cannot use the reminders or durable calls of %s, which waits for it: %w", target, wire.ErrReadOnly)
	}

	// An unanswered call may have called back into this turn, even if the callee has ignored that failure. The method must not
	// continue concurrently with the nested call.
	if isOwnTurn && t.isInFailedAttempt() {
		a.scheduler.awaitNested(t.call)
	}

	return a.afterWait(ctx, err)
}

// Atomic implements wire.Engine. It begins a transaction in the grain's turn, or joins the transaction of ctx.
func (a *activation) Atomic(ctx context.Context, c wire.Closure) error {
	t := turnOf(ctx)
	if wire.BlockOf(ctx) != nil {
		return runWork(ctx, c.Run)
	}
	if t != nil && t.isSingleTxn() && c.Reminders == 0 {
		// Between these two flags, any use of the turn's context belongs to the transaction: see checkSingleTxn.
		t.flags.set(txnBegan)
		defer t.flags.set(txnEnded)
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	run := c.Run
	c.Run = func(ctx context.Context) error {
		stopwatchOf(t).restart()
		defer stopwatchOf(t).pause()

		if err := run(ctx); err != nil {
			return err
		}
		return a.mayContinue(ctx) // the silo may have lost the grain during the function's last wait
	}
	if t.waitsInParallel(a) {
		return a.afterWait(ctx, a.host.Blocks.Atomic(ctx, c, parallelOpener{t}))
	}
	if t == nil || t.activation != a || !t.hold() {
		// The caller is a goroutine that outlives the turn, or uses another grain's Caller. There is no turn to yield.
		return a.afterWait(ctx, a.host.Blocks.Atomic(ctx, c, nil))
	}
	defer a.leave(t)

	if t.openBranch.Load() != nil {
		return fmt.Errorf("%s: a second transaction in one turn at the same time: %w", a.id(), wire.ErrOutsideBlock)
	}
	if c.Reminders == wire.ChangesReminders && t.traits&readOnly != 0 { // before pin, which would let other turns run
		return fmt.Errorf("the reminders of %s: %w", a.id(), wire.ErrReadOnly)
	}

	a.scheduler.beginTransaction(t)
	defer a.scheduler.endTransaction(t)
	if err := a.pin(ctx, t); err != nil {
		return err
	}
	if c.Reminders != 0 {
		a.keepTurnForReminders(ctx, t)
	}

	// The turn is the transaction's Opener, through which the coordinator holds and releases it.
	return a.afterWait(ctx, t.runTransaction(ctx, c))
}

// pin calls [scheduler.pin] for a transaction that is about to be opened in t. It returns an error if the transaction must not be
// opened.
func (a *activation) pin(ctx context.Context, t *turn) error {
	switch waited, ok := a.scheduler.pin(t); {
	case !ok:
		return &wire.CallError{To: a.id(), Method: t.method.Info().Name, Cause: wire.ErrCycle,
			Detail: "a transaction begins in a readonly method whose grain already waits for this call; begin it in the first method"}
	case waited:
		return a.mayContinue(ctx)
	}

	return nil
}

// Mutate implements wire.Engine. It records the operation in the transaction of ctx, if there is one. It fails if a transaction
// is open in the turn and ctx does not belong to it.
func (a *activation) Mutate(ctx context.Context, variable wire.ID, op []byte) (err error) {
	w, err := beginWork(ctx)
	if err != nil {
		return fmt.Errorf("variable %s: %w", variable, err)
	}
	defer w.end(&err)

	// A transaction that began outside of any turn, as in a saga's Call, is treated like a transaction of the silo. Atomic checks
	// at its end that the silo still serves the grain.
	if wire.BlockOf(ctx) != nil && (turnOf(ctx) == nil || turnOf(ctx).waitsInParallel(a)) {
		return a.host.Engine.Mutate(ctx, variable, op)
	}

	// The argument nil allows ctx to be outside of a transaction. branch is nil in that case.
	t, branch, err := a.branchIn(ctx, nil)
	if err != nil {
		return fmt.Errorf("variable %s: %w", variable, err)
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}

	if branch == nil {
		err := a.host.Engine.Mutate(ctx, variable, op)
		return a.afterWait(ctx, err)
	}

	if t.branch != nil { // otherwise the transaction has begun in t, and holds it
		if !t.hold() {
			return fmt.Errorf("variable %s: %w", variable, wire.ErrTurnOver)
		}
		defer a.leave(t)
	}

	o, err := a.host.Prepare(ctx, variable, op)
	if err := a.afterWait(ctx, err); err != nil {
		return err
	}

	stopwatchOf(t).discard()

	// In a transaction the operation is only recorded. It takes effect with the commit.
	err = a.host.attempts.join(branch.Holder.Attempt, branch.Coordinator, a)
	if err == nil {
		err = a.host.attempts.recordOperation(branch.Holder.Attempt, a, o)
	}

	if err != nil {
		branch.Doom(fmt.Errorf("variable %s: %w", variable, err)) // the attempt can no longer commit
		return fmt.Errorf("variable %s: %w", variable, err)
	}

	a.reportIfInitiator(t, branch)
	stopwatchOf(t).restart()
	return nil
}

// MaxChange returns the engine's limit, for wire.MaxChangeOf.
func (a *activation) MaxChange() int { return wire.MaxChangeOf(a.host.Engine) }

// DeleteVariable implements wire.VariableDeleter.
func (a *activation) DeleteVariable(ctx context.Context, variable wire.ID) error {
	if err := a.mayAct(ctx); err != nil {
		return fmt.Errorf("variable %s: %w", variable, err)
	}
	return a.afterWait(ctx, wire.DeleteVariable(ctx, a.host.Engine, variable))
}

// KeysToDelete implements wire.VariableDeleter.
func (a *activation) KeysToDelete(ctx context.Context, prefix wire.ID) ([]string, error) {
	keys, err := wire.KeysToDelete(ctx, a.host.Engine, prefix)
	return keys, a.afterWait(ctx, err)
}

// Revoke implements wire.Revoker.
func (a *activation) Revoke(ctx context.Context, principal string) error {
	if err := a.mayAct(ctx); err != nil {
		return fmt.Errorf("revoke %q: %w", principal, err)
	}
	return a.afterWait(ctx, wire.Revoke(ctx, a.host.Engine, principal))
}

// DeleteAccount implements wire.AccountDeleter.
func (a *activation) DeleteAccount(ctx context.Context, principal string) error {
	if err := a.mayAct(ctx); err != nil {
		return fmt.Errorf("delete an account: %w", err)
	}
	return a.afterWait(ctx, wire.DeleteAccount(ctx, a.host.Engine, principal))
}

// mayAct returns an error if the turn of ctx must not begin an action that no transaction can roll back.
func (a *activation) mayAct(ctx context.Context) error {
	if _, _, err := a.branchIn(ctx, nil); err != nil {
		return err
	}

	wire.RecordChange(ctx)
	return a.mayContinue(ctx)
}

// Read implements wire.Engine.
func (a *activation) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	stopwatchIn(ctx, a).pause()
	return a.afterWait(ctx, a.host.Engine.Read(ctx, variable, use))
}

// Keys implements wire.Engine.
func (a *activation) Keys(ctx context.Context, family string) ([]string, error) {
	keys, err := a.host.Engine.Keys(ctx, family)
	return keys, a.afterWait(ctx, err)
}

// Follow implements wire.Engine. It subscribes to a view.
func (a *activation) Follow(ctx context.Context, node string) (wire.Followed, error) {
	f, err := a.host.Engine.Follow(ctx, node)
	return f, a.afterWait(ctx, err)
}

// Outcome implements wire.Engine.
func (a *activation) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	o, err := a.host.Engine.Outcome(ctx, id)
	return o, a.afterWait(ctx, err)
}

// CommitPosition returns the result of Config.CommitPosition, or 0 if that is nil. Sagas use it so that a step's reads of
// variables see the commit that caused the step (wire.Cause).
func (a *activation) CommitPosition() uint64 {
	if a.host.CommitPosition == nil {
		return 0
	}

	return a.host.CommitPosition()
}

// Hosted implements wire.Engine.
func (a *activation) Hosted(name string) (wire.Kind, bool) { return a.host.Engine.Hosted(name) }

// FileHost implements seam.Hosting.
func (a *activation) FileHost() (seam.Host, error) { return seam.HostOf(a.host.Engine) }

// Events returns the silo's log of streams' events; see wire.EventsOf.
func (a *activation) Events() wire.EventLog { return wire.EventsOf(a.host.Engine) }
