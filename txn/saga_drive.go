package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file executes the steps of a run. The run's reminder calls advance in a turn of the run's grain. advance loops over
// sagaDriver.runNextAction, which picks one action based on the record, the run's stored state: migrate to a new version, time out,
// begin a step, or attempt a step or a compensation. Each change is one transaction (updateRecord), which does nothing if another
// call, such as Cancel, has changed the position meanwhile. The loop ends when the run has to wait, and its last transaction has
// then set the next reminder. The transitions themselves are in saga_record.go.

// runningCall is an attempt of a Call step, or of its compensation, that is running on a goroutine of its own.
type runningCall struct {
	record *sagaRecord // the record when the attempt began
	start  time.Time
	cancel context.CancelFunc
}

// errLeaving ends a turn whose grain is moving to another silo. The reminder remains set, so the next silo continues the run.
const errLeaving = sagaError("the run's grain leaves this silo")

// advance is the method of the run's reminder. It does what is due, until the run has to wait. If it returns nil, the silo clears
// the reminder that has fired. So it returns nil only after a transaction that has set the next reminder, or has seen that the
// run needs none.
func (g *sagaGrain) advance(ctx context.Context, tick wire.Tick) error {
	if g.activeCall != nil {
		if running, err := g.checkRunningCall(ctx); running || err != nil {
			return err
		}
	}

	// advance lets other turns run while it waits, including other calls of advance. The semaphore ensures that only one of them
	// drives the run.
	if _, ok := grains.Receive(ctx, g.driveSemaphore); !ok {
		return errLeaving
	}
	defer func() { g.driveSemaphore <- struct{}{} }()

	d := sagaDriver{sagaGrain: g, isRetry: tick.Try > 0}
	err := d.loadRecord(ctx, tick)
	if err != nil {
		return err
	}

	for !d.idle && err == nil {
		err = d.runNextAction(ctx)
	}

	// Wake the turns that serve Wait.
	if !d.lastRecord.isUnfinished() && g.completion != nil {
		g.completion.run = d.lastRecord
		close(g.completion.done)
		g.completion = nil
	}

	// A run that has finished, or waits in the queue of a rate or concurrency limit, need not stay in memory.
	if err == nil && (!d.lastRecord.isUnfinished() || d.lastRecord.Queued != "") {
		g.deactivateIfUnused()
	}

	return errors.Join(err, d.panicErr, d.stuckErr)
}

// loadRecord sets d.lastRecord to the record from which advance continues. If the run was just started and begins with a Step,
// loadRecord saves a read by using the record that Start has written. This is safe because the Step's own transaction checks the
// record, whereas a Call would act before any such check. A tick from before that Start belongs to an earlier run, and does not
// prove that the Start has committed.
func (d *sagaDriver) loadRecord(ctx context.Context, tick wire.Tick) (err error) {
	started := d.startedRecord
	d.startedRecord = nil

	if started == nil || tick.Due.Before(d.startedAt) {
		d.lastRecord, err = AtomicValue(ctx, d.sagaGrain, d.run.Read)
		return err
	}

	d.lastRecord = *started
	if cause := wire.CauseOf(ctx); cause != nil {
		d.causePosition = cause.Position()
	}

	return nil
}

// maxCallCheckInterval bounds the time between two calls of checkRunningCall.
const maxCallCheckInterval = time.Minute

// checkRunningCall handles a reminder that fires while another turn waits for a Call. It cancels the Call if the run has
// left that position, as after Cancel. It returns false if the Call is over.
//
// This turn must not wait for the Call too: silos limit how many reminders run at once, and a Cancel needs to run one. But if the
// other turn is interrupted, only a reminder resumes the run. So checkRunningCall sets the reminder again.
func (g *sagaGrain) checkRunningCall(ctx context.Context) (bool, error) {
	var call *runningCall
	r, err := AtomicValue(ctx, g, func(ctx context.Context) (sagaRecord, error) {
		r, err := g.run.Read(ctx)
		call = g.activeCall
		if err != nil || call == nil {
			return r, err
		}

		return r, g.scheduleAdvance(ctx, time.Now().Add(min(max(time.Since(call.start), time.Second), maxCallCheckInterval)))
	})
	if err != nil || call == nil {
		return false, err
	}

	if !r.isAt(call.record) {
		faults.Probe("sagas/running-call-cancelled")
		call.cancel()
	}

	return true, nil
}

// sagaDriver is the state of one call of advance.
type sagaDriver struct {
	*sagaGrain
	lastRecord sagaRecord // the record as the last transaction committed it, or as loadRecord found it
	idle       bool       // that transaction found nothing due, and set the reminder if the run needs one
	// causePosition is a position in the log of ledger 0 at or after the commit of lastRecord, or 0 if none is known. It is the
	// wire.Cause of the next attempt, which therefore sees the writes of the run's Start, its signals, its children and its
	// earlier steps.
	causePosition uint64
	// isRetry reports that an earlier call of advance for this tick has failed.
	isRetry bool
	// dropResultAtChange is the value of the record's change counter (Change) at which a child's result is dropped, because it makes the
	// transaction too large.
	dropResultAtChange uint64
	// isLeaving reports that the grain began to leave its silo during the last Call.
	isLeaving bool
	// hasAttemptedMigration reports that this turn has tried to migrate the run to the current version.
	hasAttemptedMigration bool
	leadTime              time.Duration // the minimum time until the start of the next permit (saga_limits.go): see limiter.Request.Lead
	overloadCount         int           // how often an overloaded limiter has refused a request of this turn
	// These errors are returned for the silo's log: the first panic, and the last failed attempt of a stuck run.
	panicErr, stuckErr error
}

// runNextAction performs the one action that d.lastRecord calls for. A finished run is deleted when its retention period (Keep) is
// over. If nothing is due, it calls updateRecord without functions, which only sets the reminder.
func (d *sagaDriver) runNextAction(ctx context.Context) error {
	r := d.lastRecord
	now := time.Now()
	if !r.isUnfinished() {
		if r.Phase != 0 && r.applyOptions(d.program, nil) {
			return d.applyOptions(ctx, nil)
		}
		if !r.isDue(now) {
			return d.updateRecord(ctx, nil, nil)
		}
		if r.isUncollected() { // a child whose parent has yet to take its result
			return d.reportToParent(ctx)
		}

		return d.updateRecord(ctx, nil, func(r *sagaRecord, _ time.Time) error {
			*r = sagaRecord{}
			return nil
		})
	}

	def, err := d.program.definitionFor(&r)
	if err != nil {
		return fmt.Errorf("the run is left untouched: %w", err)
	}

	// The run migrates to the current version, and adopts this build's options, before it may time out: the new options may give
	// it more time.
	s := def.stepByLabel(r.Step)

	// After a migration has failed, the next attempt waits for the end of the retry delay (r.Again). A run that is about to time
	// out gets one immediate attempt.
	if def.version != r.Version && !r.Paused && (!r.Again.After(now) || r.isOverdue(now) && !d.hasAttemptedMigration) {
		return d.migrate(ctx, def)
	}
	if r.applyOptions(d.program, s) {
		return d.applyOptions(ctx, s)
	}

	if r.isOverdue(now) {
		return d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error {
			if r.isOverdue(now) { // unless the signal has just arrived
				r.timeOut(def, s, now)
			}
			return nil
		})
	}

	switch {
	case !r.isDue(now):
		return d.updateRecord(ctx, nil, nil)
	case s.hasLimit:
		return d.attemptLimitedCall(ctx, def, s)
	case !r.Begun:
		return d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error {
			r.beginStep(s, now)
			return nil
		})
	case s.typ == callStep:
		return d.attemptCall(ctx, def, s, heldPermit{})
	case s.typ == childrenStep:
		return d.runChildrenStep(ctx, def, s)
	}

	return d.attemptAtomicStep(ctx, def, s)
}

// updateRecord runs one transaction. If the run is still at the position of d.lastRecord, the transaction calls work, which runs the
// application's code, and then apply, which changes the record. Either work or both functions may be nil. If nothing is due
// afterwards, the transaction sets the reminder. After a commit, updateRecord updates d.lastRecord and d.idle.
func (d *sagaDriver) updateRecord(ctx context.Context, work func(context.Context) error, apply func(*sagaRecord, time.Time) error) error {
	var idle, applied bool
	r, err := AtomicValue(ctx, d.sagaGrain, func(ctx context.Context) (r sagaRecord, err error) {
		r, err = d.run.Read(ctx)
		if err != nil {
			return r, err
		}
		applied = apply != nil && r.isAt(&d.lastRecord)
		if applied {
			r, err = d.applyUpdate(ctx, r, work, apply)
			if err != nil {
				return r, err
			}
		}
		// Each round of a loop begins in a new turn, or a loop of Steps would starve Cancel and Status forever.
		now := time.Now()
		idle = !r.isDue(now) || !slices.Equal(r.Rounds, d.lastRecord.Rounds)
		if at, ok := r.reminderTime(now); ok && idle {
			err = d.scheduleAdvance(ctx, at)
		}
		return r, err
	})
	if err != nil {
		return err
	}

	// Only a transaction that has changed the record is guaranteed to have a log entry, ordered after everything that it has
	// read.
	d.causePosition = 0
	if applied && !r.isAt(&d.lastRecord) {
		d.causePosition = commitPosition(d.sagaGrain)
	}
	d.lastRecord = r
	d.idle = idle

	return nil
}

// commitPosition returns a position in the log of ledger 0 at or after the last commit of a grain and all commits before it, or 0
// if none is known.
func commitPosition(g *sagaGrain) uint64 {
	silo, ok := wire.Of(g).(interface{ CommitPosition() uint64 })
	if !ok {
		return 0
	}

	return silo.CommitPosition()
}

// applyUpdate is the part of updateRecord that calls work and apply, and stores the record.
func (d *sagaDriver) applyUpdate(ctx context.Context, r sagaRecord, work func(context.Context) error,
	apply func(*sagaRecord, time.Time) error) (_ sagaRecord, err error) {
	if work != nil {
		if err := work(ctx); err != nil {
			return r, err
		}

		r, err = d.run.Read(ctx)
		if err != nil { // The record is read again because work may have sent a signal to its own run.
			return r, err
		}
		if !r.isAt(&d.lastRecord) {
			return r, Final(errors.New("a step cannot end its own run: return an error instead"))
		}
	}

	if err := apply(&r, time.Now()); err != nil {
		return r, err
	}

	return r, d.store(ctx, r)
}

// applyOptions recomputes and stores the run's sleep, timeout and deletion times from the options of this build: see
// sagaRecord.applyOptions.
func (d *sagaDriver) applyOptions(ctx context.Context, s *sagaStep) error {
	return d.updateRecord(ctx, nil, func(r *sagaRecord, _ time.Time) error {
		r.applyOptions(d.program, s)
		return nil
	})
}

// migrate converts the run's data, and gives the run the current version. A failure is recorded as a failed attempt that cannot fail
// the run.
func (d *sagaDriver) migrate(ctx context.Context, target *sagaDefinition) error {
	d.hasAttemptedMigration = true
	err := d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error {
		data, err := d.program.migrations[r.Version](r.Data)
		if err != nil {
			return fmt.Errorf("moving from version %d: %w", r.Version, err)
		}
		if err := r.migrate(d.program, data, now); err != nil {
			return err
		}

		r.applyOptions(d.program, target.stepByLabel(r.Step))
		return nil
	})
	if err == nil {
		return nil
	}

	// The step is a placeholder that only supplies the initial retry delay.
	return d.recordFailure(ctx, target, &sagaStep{stepConfig: stepConfig{retryDelay: time.Second}}, err, false)
}

// attemptAtomicStep attempts a Step or an Await, or its compensation, in the transaction that also advances the position.
func (d *sagaDriver) attemptAtomicStep(ctx context.Context, def *sagaDefinition, s *sagaStep) error {
	var result callResult
	return d.attemptInTransaction(ctx, def, s, func(ctx context.Context) error {
		result.data, result.err = d.action(s)(ctx, d.sagaGrain, d.lastRecord.Data, d.lastRecord.Signals[s.name])
		return result.failure()
	}, func(r *sagaRecord, now time.Time) error { return result.applyTo(r, def, s, now) })
}

// attemptInTransaction runs updateRecord as one attempt of a step. After an error it calls recordFailure, whose last argument
// reports whether the attempt counts towards the step's limit. The application's errors and timeouts count, even if a timeout is
// caused by a lost message. Failures of the cluster or the build do not: see isSystemFailure.
func (d *sagaDriver) attemptInTransaction(ctx context.Context, def *sagaDefinition, s *sagaStep,
	work func(context.Context) error, apply func(*sagaRecord, time.Time) error) error {
	attemptCtx := d.attemptContext(ctx, s)
	if s.typ != awaitStep {
		var cancel context.CancelFunc
		attemptCtx, cancel = context.WithTimeout(attemptCtx, s.timeout)
		defer cancel()
	}

	var workErr error       // the result of work in the transaction's last attempt
	var timedOutInWork bool // work returned after the deadline of the step's attempt
	err := d.updateRecord(attemptCtx, func(ctx context.Context) error {
		workErr = work(ctx)
		deadline, _ := ctx.Deadline()
		timedOutInWork = !time.Now().Before(deadline)
		return workErr
	}, apply)

	switch {
	case err == nil:
		return nil
	case timedOutInWork: // the transaction's error only reports that its context has ended
		return d.recordFailure(ctx, def, s.withTimeoutAttempts(), stepTimeoutError(workErr), isFinal(workErr) || !isSystemFailure(workErr))
	case workErr != nil && (isFinal(err) || isOwnContextError(err)):
		return d.recordFailure(ctx, def, s.withTimeoutAttempts(), err, true)
	case s.typ == childrenStep:
		return d.handleChildrenFailure(ctx, def, s, err, isApplicationError(err))
	}

	// If this transaction is in doubt, the transaction of recordFailure either finds that it has committed, or keeps it from
	// committing.
	return d.recordFailure(ctx, def, s, err, isApplicationError(err))
}

// withTimeoutAttempts returns a copy of the step with the attempt limit that applies to timeouts. A timeout may be caused by
// nothing more than a lost message. So a step without Retry gets stuckAfterAttempts attempts instead of one.
func (s sagaStep) withTimeoutAttempts() *sagaStep {
	if !s.hasRetry {
		s.maxAttempts = stuckAfterAttempts
	}
	return &s
}

// stepTimeoutError returns the error of an attempt that has exceeded its Timeout. stepErr is the result of the step's function,
// and may be nil.
func stepTimeoutError(stepErr error) error {
	if stepErr == nil {
		stepErr = context.DeadlineExceeded
	}
	return fmt.Errorf("the step has exceeded its Timeout: %w", stepErr)
}

func isFinal(err error) bool {
	_, final := errors.AsType[finalError](err)
	return final
}

// isSystemFailure reports whether the error of a step's function is caused by the cluster or the build, and not by the
// application. It is not a system failure if a grain has accepted a call but has not answered in time: had the grain been on this
// silo, the call would have ended with the method's own error.
func isSystemFailure(err error) bool {
	_, panicked := errors.AsType[*stepPanic](err)
	for _, systemErr := range []error{wire.ErrFenced, wire.ErrNoSuchKind, wire.ErrIncompatible, wire.ErrPanic, wire.ErrDecode, wire.ErrReplyLost} {
		if errors.Is(err, systemErr) {
			return true
		}
	}

	// wire.Undone adds ErrAborted to the error of a nested call that was not executed and may succeed later.
	return panicked || errors.Is(wire.Undone(err), wire.ErrAborted) || errors.Is(err, wire.ErrNotExecuted)
}

// isOwnContextError reports whether a step's function has failed because a context of its own has ended. A failed call of a grain
// counts only if the end of its context was the cause (CallError.Ended).
func isOwnContextError(err error) bool {
	call, _ := errors.AsType[*grains.CallError](err)
	ended := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	return ended && !isSystemFailure(err) && (call == nil || call.Ended != nil)
}

// isApplicationError reports whether the error of a transaction comes from the application itself. That excludes a system
// failure, a call that has failed rather than its method (a CallError), and a call or transaction that got no answer
// (isUnanswered).
func isApplicationError(err error) bool {
	_, isCallError := errors.AsType[*grains.CallError](err)
	return !isCallError && !isSystemFailure(err) && !isUnanswered(err)
}

// callGrace is how long a call may take to return after its context has ended.
const callGrace = time.Second

// attemptCall attempts a Call, or its compensation, and records the outcome in a transaction. The function runs on a goroutine of
// its own, outside any transaction. While attemptCall waits for it, other turns of the grain run, such as Status and Cancel. If
// the attempt cannot begin at the start time of its permit, attemptCall returns errMissedPermit.
func (d *sagaDriver) attemptCall(ctx context.Context, def *sagaDefinition, s *sagaStep, permit heldPermit) error {
	lastRecord, g, action, permitStart := d.lastRecord, d.sagaGrain, d.action(s), permit.start
	attemptStart := laterTime(time.Now(), permitStart)
	deadline := attemptStart.Add(s.timeout)
	if runTimeout := lastRecord.timeoutAt(); !runTimeout.IsZero() && runTimeout.Before(deadline) {
		deadline = runTimeout
	}

	// not derived from the turn's context, because the attempt may outlive the turn
	attemptCtx, cancel := context.WithDeadline(d.attemptContext(context.Background(), s), deadline)
	defer cancel()

	waitCtx, stop := context.WithDeadline(ctx, deadline.Add(callGrace))
	defer stop()

	g.activeCall = &runningCall{&lastRecord, attemptStart, cancel}
	result, ok, leaving := awaitCall(waitCtx, func() (r callResult) {
		if !permitStart.IsZero() && (!backoff.Sleep(attemptCtx, time.Until(permitStart)) || time.Since(permitStart) > s.tolerance()) {
			return callResult{err: errMissedPermit}
		}
		r.data, r.err = action(attemptCtx, g, lastRecord.Data, nil)
		return r
	})

	g.activeCall = nil
	cancel()

	d.isLeaving = leaving
	if permit.release != nil && !leaving {
		permit.release()
	}

	switch {
	case !ok && (ctx.Err() != nil || waitCtx.Err() == nil): // the wait has ended for a reason other than its deadline
		return errLeaving
	case !ok:
		result.err = fmt.Errorf("no answer within %v, and the function ignores the end of its context: %w", s.timeout, context.DeadlineExceeded)
	case result.err == errMissedPermit:
		return result.err
	case errors.Is(result.err, context.DeadlineExceeded) && time.Since(attemptStart) >= s.timeout:
		result.err = stepTimeoutError(result.err)
	}

	if result.failure() != nil {
		// While the grain is leaving its silo, the Call may have waited for another grain that is moving too. Such a failure is
		// not the Call's own.
		return d.recordFailure(ctx, def, s, result.err, !leaving || isFinal(result.err) ||
			!isUnanswered(result.err) && !errors.As(result.err, new(*grains.CallError)))
	}

	faults.Pause("sagas/call-succeeded")
	err := d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error { return result.applyTo(r, def, s, now) })
	if err == nil {
		return nil
	}

	// The Call has succeeded, and only recording its result has failed. So the attempt does not count, and the Call is executed
	// again.
	faults.Probe("sagas/call-not-recorded")
	return d.recordFailure(ctx, def, s, err, false)
}

// callResult is what the function of a step has returned.
type callResult struct {
	data []byte
	err  error
}

// failure returns the error, or nil if the error only asks for the step to be called again ([Later]).
func (c callResult) failure() error {
	if _, postponed := c.err.(laterError); postponed {
		return nil
	}
	return c.err
}

// applyTo stores a result that is not a failure in the record.
func (c callResult) applyTo(r *sagaRecord, def *sagaDefinition, s *sagaStep, now time.Time) error {
	if postponed, ok := c.err.(laterError); ok {
		r.postpone(s, c.data, postponed.at, now)
		return nil
	}
	return r.succeed(def, s, c.data, now)
}

// awaitCall runs f on a goroutine, and releases the turn until f returns (ok) or ctx ends. leaving reports that the grain is
// leaving its silo. In that case f is not started. But unlike grains.Receive, awaitCall keeps waiting for an f that has already
// begun, because the next silo would repeat it. The host ends ctx when the grain's transfer to another silo cannot wait any
// longer.
func awaitCall(ctx context.Context, f func() callResult) (result callResult, ok, leaving bool) {
	ctx.Value(wire.WaiterKey{}).(wire.Waiter).Await(ctx, func(leaveSignal <-chan struct{}) {
		checkLeaving := func() {
			select {
			case <-leaveSignal:
				leaving = true
			default:
			}
		}

		checkLeaving()
		if leaving || ctx.Err() != nil {
			return
		}
		defer checkLeaving()

		done := make(chan callResult, 1) // buffered, so that the goroutine ends even if nobody waits any more
		go func() { done <- f() }()

		select {
		case result = <-done:
			ok = true
		case <-ctx.Done():
		}
	})

	return result, ok, leaving
}

// maxCallKey is an upper bound for the length of an idempotency key.
const maxCallKey = 128

// action returns the step's function, or its compensation if the run is compensating.
func (d *sagaDriver) action(s *sagaStep) sagaAction {
	if d.lastRecord.Phase == Compensating {
		return s.undo
	}
	return s.do
}

// attemptContext returns the context for an action. It carries the context values of the run's Start, the idempotency key, the
// log position whose writes the action must see (causePosition), the description of the attempt (Try) and the dependencies.
func (d *sagaDriver) attemptContext(ctx context.Context, s *sagaStep) context.Context {
	t := Try{
		Saga:   d.program.name,
		Run:    d.GrainID().Key(),
		Step:   s.name,
		Key:    d.lastRecord.idempotencyKeyOf(s.name),
		Failed: d.lastRecord.Tries,
		Round:  int(s.roundIn(&d.lastRecord)),
	}
	key := t.Key
	if d.lastRecord.Phase == Compensating {
		key += ".undo"
	}
	if d.program.dependencies != nil {
		ctx = context.WithValue(ctx, dependenciesKey{}, d.program.dependencies)
	}
	ctx = wire.WithCause(withCallKey(ctx, d.lastRecord.Values, key), d.causePosition)

	work := wire.Work{Step: wire.StepAttempt(t)}
	for _, round := range d.lastRecord.Rounds {
		work.Rounds = append(work.Rounds, wire.StepRound{Step: round.Step, Number: round.Number})
	}

	return wire.WithWork(ctx, work)
}

// withCallKey sets the value that grains.CallKey reads.
func withCallKey(ctx context.Context, values *wire.Values, key string) context.Context {
	return wire.WithValue(wire.WithValues(ctx, values), "martinelli.key", key)
}

// recordFailure records a failed attempt in a transaction. The run then either waits before the next attempt, or fails and begins
// to compensate. countsTowardsLimit reports whether the attempt counts towards the step's limit. Only such an attempt can fail
// the run, and never during compensation or after a pivot (the point of no return). A step with Else or PauseOnFailure applies that
// option instead of failing the run, even after a pivot.
func (d *sagaDriver) recordFailure(ctx context.Context, def *sagaDefinition, s *sagaStep, cause error, countsTowardsLimit bool) error {
	isFinalErr := isFinal(cause)
	_, isTooLarge := errors.AsType[dataTooLargeError](cause)
	err := d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error {
		if countsTowardsLimit {
			r.Spent++ // the number of attempts that count towards the limit
		}

		// A Call that is a pivot may have taken effect. If it has no compensation, only its own Final error can fail the run. Firm
		// means that a pivot may have taken effect, and Past that one has succeeded.
		undoable := !r.Firm || slices.Contains(r.Undo, s.label)
		isExhausted := s.maxAttempts > 0 && r.Spent >= s.maxAttempts
		switch mayFail := countsTowardsLimit && r.Phase == Running; {
		case mayFail && r.isPastDeadline(now): // The deadline may have interrupted the attempt, and no Else catches it.
			r.fail(timedOut, ErrTimeout.Error(), now)
		case mayFail && s.catchesFailure() && (isFinalErr || isExhausted || isTooLarge):
			r.catchFailure(def, s, cause, now)
		case mayFail && !r.Past && (isFinalErr || undoable && (isExhausted || isTooLarge)):
			r.Cause = wire.AppendError(nil, cause, d.program.causes())
			r.fail(stepFailed, truncatedError(cause), now)
		default:
			r.scheduleRetry(cause, s.retryDelay, now)
		}

		return nil
	})

	if p, ok := errors.AsType[*stepPanic](cause); ok && d.panicErr == nil {
		d.panicErr = fmt.Errorf("a function of the saga has panicked: %s\n%s", p.value, p.stack)
	} else if err == nil && d.lastRecord.isStuck() && !d.lastRecord.Paused {
		d.stuckErr = fmt.Errorf("the run is stuck: %d attempts of %s have failed while it is %v: %s",
			d.lastRecord.Tries, stepNameOf(d.lastRecord.Step), d.lastRecord.Phase, d.lastRecord.Error)
	}

	if err != nil {
		return fmt.Errorf("recording a failed attempt (%s): %w", truncatedError(cause), err)
	}

	return nil
}
