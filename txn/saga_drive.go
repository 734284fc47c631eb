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

// This file makes the steps of a run. The run's reminder calls advance in a turn of the run's grain. advance loops over
// sagaDriver.next, which picks one thing to do from the record: move to a new version, time out, begin a step, or try a step
// or a compensation. Each change is one atomic block (change), which does nothing if a Cancel or the like has changed the
// position meanwhile. The loop ends when the run has to wait, and its last block has then set the next reminder. The
// transitions themselves are in saga_record.go.

// runningCall is a try of a Call step, or of its compensation, that is under way on a goroutine of its own.
type runningCall struct {
	seen   *sagaRecord // the record when the try began
	began  time.Time
	cancel context.CancelFunc
}

// errLeaving ends a turn whose grain moves. The reminder is still there, and the next silo goes on.
const errLeaving = sagaError("the run's grain leaves this silo")

// advance is the method of the run's reminder. It does what is due, until the run has to wait. If it returns nil, the silo
// clears the reminder that has fired. So it returns nil only after a block that has set the next reminder, or has seen that
// the run needs none.
func (g *sagaGrain) advance(ctx context.Context, tick wire.Tick) error {
	if g.calling != nil {
		if running, err := g.checkRunningCall(ctx); running || err != nil {
			return err
		}
	}

	// A driver lets other turns run while it waits, also those of advance. The token keeps them from driving too.
	if _, ok := grains.Receive(ctx, g.driverToken); !ok {
		return errLeaving
	}
	defer func() { g.driverToken <- struct{}{} }()

	d := sagaDriver{sagaGrain: g, isRetry: tick.Try > 0}
	err := d.begin(ctx, tick)
	if err != nil {
		return err
	}

	for !d.idle && err == nil {
		err = d.next(ctx)
	}

	// Wake the turns that serve Wait.
	if !d.seen.unfinished() && g.end != nil {
		g.end.run = d.seen
		close(g.end.found)
		g.end = nil
	}

	if err == nil && (!d.seen.unfinished() || d.seen.Queued != "") {
		g.leaveMemory()
	}

	return errors.Join(err, d.panicked, d.stuck)
}

// begin finds the record from which advance goes on. If the run was just started and begins with a Step, begin saves a read
// and takes the record that Start has written. This is safe because the Step's own block checks the record. A Call would act
// before any such check. A tick from before that Start belongs to an earlier run, and does not show that the Start has committed.
func (d *sagaDriver) begin(ctx context.Context, tick wire.Tick) (err error) {
	started := d.started
	d.started = nil

	if started == nil || tick.Due.Before(d.startedAt) {
		d.seen, err = AtomicValue(ctx, d.sagaGrain, d.run.Read)
		return err
	}

	d.seen = *started
	if cause := wire.CauseOf(ctx); cause != nil {
		d.position = cause.Position()
	}

	return nil
}

// longestCallCheck bounds the time between two calls of checkRunningCall.
const longestCallCheck = time.Minute

// checkRunningCall handles a reminder that fires while another turn waits for a Call. It cancels the Call if the run has
// left that position, as after Cancel. It returns false if the Call is over.
//
// This turn must not wait for the Call too: silos limit how many reminders run at once, and a Cancel needs one. But if the
// other turn is cut off, only a reminder brings the run back. So checkRunningCall sets the reminder anew.
func (g *sagaGrain) checkRunningCall(ctx context.Context) (bool, error) {
	var f *runningCall
	r, err := AtomicValue(ctx, g, func(ctx context.Context) (sagaRecord, error) {
		r, err := g.run.Read(ctx)
		f = g.calling
		if err != nil || f == nil {
			return r, err
		}

		return r, g.remind(ctx, time.Now().Add(min(max(time.Since(f.began), time.Second), longestCallCheck)))
	})
	if err != nil || f == nil {
		return false, err
	}

	if !r.isAt(f.seen) {
		faults.Probe("sagas/running-call-cancelled")
		f.cancel()
	}

	return true, nil
}

// sagaDriver is the state of one call of advance.
type sagaDriver struct {
	*sagaGrain
	seen sagaRecord // as the last block has committed it, or as begin has found it
	idle bool       // that block has found nothing due, and has set the reminder if the run needs one
	// position is a position of ledger 0 that covers the commit of seen, or 0 if none is known. It is the wire.Cause of the next
	// try, which therefore sees the writes of the run's Start, its signals, its children and its earlier steps.
	position uint64
	// isRetry reports that an earlier call of advance for this tick has failed.
	isRetry bool
	// dropsAt is the Change of the record at which a child's result is dropped, because it makes the transaction too large.
	dropsAt uint64
	// isLeaving reports that the grain began to leave its silo during the last Call.
	isLeaving bool
	// triedMove says that this turn has tried to move the run.
	triedMove bool
	lead      time.Duration // for the next limiter.Request
	refusals  int           // how often an overloaded limiter has refused this turn
	// For the silo's log: the first panic, and the last try of a run that is stuck.
	panicked, stuck error
}

// next does the one thing that d.seen calls for. A finished run is deleted when its Keep is over. If nothing is due, next
// calls change without functions, which only sets the reminder.
func (d *sagaDriver) next(ctx context.Context) error {
	r := d.seen
	now := time.Now()
	if !r.unfinished() {
		if r.Phase != 0 && r.applyOptions(d.program, nil) {
			return d.applyOptions(ctx, nil)
		}
		if !r.due(now) {
			return d.change(ctx, nil, nil)
		}
		if r.isUncollected() {
			return d.tellParent(ctx)
		}

		return d.change(ctx, nil, func(r *sagaRecord, _ time.Time) error {
			*r = sagaRecord{}
			return nil
		})
	}

	plan, err := d.program.planOf(&r)
	if err != nil {
		return fmt.Errorf("the run is left untouched: %w", err)
	}

	// The run moves, and takes this build's options, before it may time out: those may give it more time.
	s := plan.step(r.Step)

	// After a move has failed, the next try waits for r.Again. A run that is about to time out gets one try at once.
	if plan.version != r.Version && !r.Paused && (!r.Again.After(now) || r.overdue(now) && !d.triedMove) {
		return d.move(ctx, plan)
	}
	if r.applyOptions(d.program, s) {
		return d.applyOptions(ctx, s)
	}

	if r.overdue(now) {
		return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
			if r.overdue(now) { // unless the signal has just come
				r.timeOut(plan, s, now)
			}
			return nil
		})
	}

	switch {
	case !r.due(now):
		return d.change(ctx, nil, nil)
	case s.limited:
		return d.limitedCall(ctx, plan, s)
	case !r.Begun:
		return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
			r.begin(s, now)
			return nil
		})
	case s.sort == callStep:
		return d.call(ctx, plan, s, heldPermit{})
	case s.sort == childrenStep:
		return d.children(ctx, plan, s)
	}

	return d.block(ctx, plan, s)
}

// change runs one atomic block. If the run is still at the position of d.seen, the block calls work, the application's part,
// and then apply, which changes the record. work may be nil, or both. If nothing is due afterwards, the block sets the
// reminder. After a commit, change updates d.seen and d.idle.
func (d *sagaDriver) change(ctx context.Context, work func(context.Context) error, apply func(*sagaRecord, time.Time) error) error {
	var idle, applied bool
	r, err := AtomicValue(ctx, d.sagaGrain, func(ctx context.Context) (r sagaRecord, err error) {
		r, err = d.run.Read(ctx)
		if err != nil {
			return r, err
		}
		applied = apply != nil && r.isAt(&d.seen)
		if applied {
			r, err = d.applyChange(ctx, r, work, apply)
			if err != nil {
				return r, err
			}
		}
		// A new round begins in a new turn, or a loop of Steps would keep Cancel and Status out for ever.
		now := time.Now()
		idle = !r.due(now) || !slices.Equal(r.Rounds, d.seen.Rounds)
		if at, ok := r.reminder(now); ok && idle {
			err = d.remind(ctx, at)
		}
		return r, err
	})
	if err != nil {
		return err
	}

	// Only a block that has changed the record surely has an entry in the log, after all that it has read.
	d.position = 0
	if applied && !r.isAt(&d.seen) {
		d.position = commitPosition(d.sagaGrain)
	}
	d.seen = r
	d.idle = idle

	return nil
}

// commitPosition returns a position of ledger 0 that covers the last commit of a grain and all commits before it, or 0.
func commitPosition(g *sagaGrain) uint64 {
	silo, ok := wire.Of(g).(interface{ CommitPosition() uint64 })
	if !ok {
		return 0
	}

	return silo.CommitPosition()
}

// applyChange is the part of change that calls work and apply, and stores the record.
func (d *sagaDriver) applyChange(ctx context.Context, r sagaRecord, work func(context.Context) error,
	apply func(*sagaRecord, time.Time) error) (_ sagaRecord, err error) {
	if work != nil {
		if err := work(ctx); err != nil {
			return r, err
		}

		r, err = d.run.Read(ctx)
		if err != nil { // it may have sent its own run a signal
			return r, err
		}
		if !r.isAt(&d.seen) {
			return r, Final(errors.New("a step cannot end its own run: return an error instead"))
		}
	}

	if err := apply(&r, time.Now()); err != nil {
		return r, err
	}

	return r, d.store(ctx, r)
}

// applyOptions stores the times that the options of this build call for.
func (d *sagaDriver) applyOptions(ctx context.Context, s *sagaStep) error {
	return d.change(ctx, nil, func(r *sagaRecord, _ time.Time) error {
		r.applyOptions(d.program, s)
		return nil
	})
}

// move converts the run's data, and gives the run the present version. A failure is noted as a failed try that cannot fail
// the run.
func (d *sagaDriver) move(ctx context.Context, to *sagaPlan) error {
	d.triedMove = true
	err := d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
		data, err := d.program.moves[r.Version](r.Data)
		if err != nil {
			return fmt.Errorf("moving from version %d: %w", r.Version, err)
		}
		if err := r.move(d.program, data, now); err != nil {
			return err
		}

		r.applyOptions(d.program, to.step(r.Step))
		return nil
	})
	if err == nil {
		return nil
	}

	// The step is made up, and only gives the first pause.
	return d.failed(ctx, to, &sagaStep{stepRules: stepRules{pause: time.Second}}, err, false)
}

// block tries a Step or an Await, or its compensation, in the block that also advances the position.
func (d *sagaDriver) block(ctx context.Context, plan *sagaPlan, s *sagaStep) error {
	var result callResult
	return d.transact(ctx, plan, s, func(ctx context.Context) error {
		result.data, result.err = d.action(s)(ctx, d.sagaGrain, d.seen.Data, d.seen.Signals[s.name])
		return result.failure()
	}, func(r *sagaRecord, now time.Time) error { return result.record(r, plan, s, now) })
}

// transact is change as a try of a step. After an error it calls failed, whose last argument says whether the try counts towards
// the step's limit. The application's errors and timeouts count, even if a timeout comes from a lost message. Faults of the
// cluster or the build do not: see isFault.
func (d *sagaDriver) transact(ctx context.Context, plan *sagaPlan, s *sagaStep,
	work func(context.Context) error, apply func(*sagaRecord, time.Time) error) error {
	try := d.tryContext(ctx, s)
	if s.sort != awaitStep {
		var cancel context.CancelFunc
		try, cancel = context.WithTimeout(try, s.timeout)
		defer cancel()
	}

	var own error // what work has returned, in the block's last attempt
	var late bool // it has returned after the try's deadline
	err := d.change(try, func(ctx context.Context) error {
		own = work(ctx)
		end, _ := ctx.Deadline()
		late = !time.Now().Before(end)
		return own
	}, apply)

	switch {
	case err == nil:
		return nil
	case late: // the block's error only says that its context has ended
		return d.failed(ctx, plan, s.withTimeoutTries(), overran(own), isFinal(own) || !isFault(own))
	case own != nil && (isFinal(err) || ownDeadline(err)):
		return d.failed(ctx, plan, s.withTimeoutTries(), err, true)
	case s.sort == childrenStep:
		return d.childrenFailed(ctx, plan, s, err, isAnswer(err))
	}

	// If this block is in doubt, the block of failed either finds that it has committed, or keeps it from committing.
	return d.failed(ctx, plan, s, err, isAnswer(err))
}

// withTimeoutTries returns a copy of the step with the limit for tries that time out. A timeout may be only a lost message.
// So a step without Retry gets stuckAfter tries instead of one.
func (s sagaStep) withTimeoutTries() *sagaStep {
	if !s.retries {
		s.tries = stuckAfter
	}
	return &s
}

// overran is the error of a try that has outlasted its Timeout. own is what the step's function has returned, and may be
// nil.
func overran(own error) error {
	if own == nil {
		own = context.DeadlineExceeded
	}
	return fmt.Errorf("the step has outlasted its Timeout: %w", own)
}

func isFinal(err error) bool {
	_, final := errors.AsType[finalError](err)
	return final
}

// isFault says whether the error of a step's function blames the cluster or the build, and not the application. It is no
// fault if a grain has taken a call and has not answered in time: had the grain been on this silo, the call would have ended
// with the method's own error.
func isFault(err error) bool {
	_, panicked := errors.AsType[*stepPanic](err)
	for _, fault := range []error{wire.ErrFenced, wire.ErrNoSuchKind, wire.ErrIncompatible, wire.ErrPanic, wire.ErrDecode, wire.ErrReplyLost} {
		if errors.Is(err, fault) {
			return true
		}
	}

	return panicked || errors.Is(wire.Undone(err), wire.ErrAborted) || errors.Is(err, wire.ErrNotExecuted)
}

// ownDeadline says whether a step's function has failed because a context of its own has ended. A failed call of a grain
// counts only if the end of its context was the cause (Ended).
func ownDeadline(err error) bool {
	call, _ := errors.AsType[*grains.CallError](err)
	ended := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	return ended && !isFault(err) && (call == nil || call.Ended != nil)
}

// isAnswer says whether the error of a block is the application's own answer. It is none if it is a fault, if a call has
// failed and not its method (a CallError), or if a call or the block has got no answer (unreached).
func isAnswer(err error) bool {
	_, call := errors.AsType[*grains.CallError](err)
	return !call && !isFault(err) && !unreached(err)
}

// callGrace is how long a call may take to return after its context has ended.
const callGrace = time.Second

// call tries a Call, or its compensation, and records the outcome in a block. The function runs on a goroutine of its own,
// outside any block. While call waits for it, other turns of the grain run, such as Status and Cancel. If the try
// cannot begin at the start time of its permit, call returns errMissedPermit.
func (d *sagaDriver) call(ctx context.Context, plan *sagaPlan, s *sagaStep, permit heldPermit) error {
	seen, g, action, start := d.seen, d.sagaGrain, d.action(s), permit.start
	began := later(time.Now(), start)
	end := began.Add(s.timeout)
	if limit := seen.limit(); !limit.IsZero() && limit.Before(end) {
		end = limit
	}

	try, cancel := context.WithDeadline(d.tryContext(context.Background(), s), end) // it is no part of the turn, which it may outlive
	defer cancel()

	wait, stop := context.WithDeadline(ctx, end.Add(callGrace))
	defer stop()

	g.calling = &runningCall{&seen, began, cancel}
	got, ok, leaving := awaitCall(wait, func() (r callResult) {
		if !start.IsZero() && (!backoff.Sleep(try, time.Until(start)) || time.Since(start) > s.tolerance()) {
			return callResult{err: errMissedPermit}
		}
		r.data, r.err = action(try, g, seen.Data, nil)
		return r
	})

	g.calling = nil
	cancel()

	d.isLeaving = leaving
	if permit.release != nil && !leaving {
		permit.release()
	}

	switch {
	case !ok && (ctx.Err() != nil || wait.Err() == nil): // the wait has ended for another reason than its deadline
		return errLeaving
	case !ok:
		got.err = fmt.Errorf("no answer within %v, and the function ignores the end of its context: %w", s.timeout, context.DeadlineExceeded)
	case got.err == errMissedPermit:
		return got.err
	case errors.Is(got.err, context.DeadlineExceeded) && time.Since(began) >= s.timeout:
		got.err = overran(got.err)
	}

	if got.failure() != nil {
		// During a move, the Call may have waited for a grain that moves too. That is not its own failure.
		return d.failed(ctx, plan, s, got.err, !leaving || isFinal(got.err) || !unreached(got.err) && !errors.As(got.err, new(*grains.CallError)))
	}

	faults.Pause("sagas/call-succeeded")
	err := d.change(ctx, nil, func(r *sagaRecord, now time.Time) error { return got.record(r, plan, s, now) })
	if err == nil {
		return nil
	}

	// The Call has succeeded, and only its record has failed. So the try does not count, and the Call is made again.
	faults.Probe("sagas/call-not-recorded")
	return d.failed(ctx, plan, s, err, false)
}

// callResult is what the function of a step has returned.
type callResult struct {
	data []byte
	err  error
}

// failure returns the error, unless that is a Later.
func (c callResult) failure() error {
	if _, postponed := c.err.(laterError); postponed {
		return nil
	}
	return c.err
}

// record notes a result that is no failure.
func (c callResult) record(r *sagaRecord, plan *sagaPlan, s *sagaStep, now time.Time) error {
	if postponed, ok := c.err.(laterError); ok {
		r.postpone(s, c.data, postponed.at, now)
		return nil
	}
	return r.succeed(plan, s, c.data, now)
}

// awaitCall runs f on a goroutine, and gives the turn up until f returns (ok) or ctx ends. leaving says that the grain is
// leaving its silo. In that case f is not started. But unlike grains.Receive, awaitCall goes on waiting for an f that has
// begun, because the next silo would repeat it. The host ends ctx when the move cannot wait any longer.
func awaitCall(ctx context.Context, f func() callResult) (got callResult, ok, leaving bool) {
	ctx.Value(wire.WaiterKey{}).(wire.Waiter).Await(ctx, func(leaves <-chan struct{}) {
		look := func() {
			select {
			case <-leaves:
				leaving = true
			default:
			}
		}

		look()
		if leaving || ctx.Err() != nil {
			return
		}
		defer look()

		done := make(chan callResult, 1) // one: the goroutine ends even if nobody waits any more
		go func() { done <- f() }()

		select {
		case got = <-done:
			ok = true
		case <-ctx.Done():
		}
	})

	return got, ok, leaving
}

// maxCallKey is an upper bound for the length of an idempotency key.
const maxCallKey = 128

// action returns the step's function, or its compensation if the run is compensating.
func (d *sagaDriver) action(s *sagaStep) sagaAction {
	if d.seen.Phase == Compensating {
		return s.undo
	}
	return s.do
}

// tryContext returns the context for an action: with the values of the run's Start, the idempotency key, the cause, the Try and
// the dependencies.
func (d *sagaDriver) tryContext(ctx context.Context, s *sagaStep) context.Context {
	t := Try{Saga: d.program.name, Run: d.GrainID().Key(), Step: s.name, Key: d.seen.keyOf(s.name), Failed: d.seen.Tries, Round: int(s.roundIn(&d.seen))}
	key := t.Key
	if d.seen.Phase == Compensating {
		key += ".undo"
	}
	if d.program.dependencies != nil {
		ctx = context.WithValue(ctx, dependenciesKey{}, d.program.dependencies)
	}
	ctx = wire.WithCause(withCallKey(ctx, d.seen.Values, key), d.position)

	work := wire.Work{Step: wire.StepAttempt(t)}
	for _, round := range d.seen.Rounds {
		work.Rounds = append(work.Rounds, wire.StepRound{Step: round.Step, Number: round.Number})
	}

	return wire.WithWork(ctx, work)
}

// withCallKey sets the value that grains.CallKey reads.
func withCallKey(ctx context.Context, values *wire.Values, key string) context.Context {
	return wire.WithValue(wire.WithValues(ctx, values), "martinelli.key", key)
}

// failed records a failed try in a block. The run then either pauses before the next try, or fails and begins to compensate.
// counts says whether the try counts towards the step's limit. Only such a try can fail the run, and never during
// compensation or after a pivot. A step with an Else, or one that pauses, does that in place of failing, also after a pivot.
func (d *sagaDriver) failed(ctx context.Context, plan *sagaPlan, s *sagaStep, cause error, counts bool) error {
	final := isFinal(cause)
	_, outgrown := errors.AsType[dataOutgrown](cause)
	err := d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
		if counts {
			r.Spent++
		}

		// A Call that is a pivot may have taken effect. If it has no compensation, only its own Final error can fail the run.
		undoable := !r.Firm || slices.Contains(r.Undo, s.label)
		spent := s.tries > 0 && r.Spent >= s.tries
		switch mayFail := counts && r.Phase == Running; {
		case mayFail && r.isPastDeadline(now): // The deadline may have cut the try off, and no Else catches it.
			r.fail(timedOut, ErrTimeout.Error(), now)
		case mayFail && s.catches() && (final || spent || outgrown):
			r.catch(plan, s, cause, now)
		case mayFail && !r.Past && (final || undoable && (spent || outgrown)):
			r.Cause = wire.AppendError(nil, cause, d.program.causes())
			r.fail(stepFailed, briefly(cause), now)
		default:
			r.retry(cause, s.pause, now)
		}

		return nil
	})

	if p, ok := errors.AsType[*stepPanic](cause); ok && d.panicked == nil {
		d.panicked = fmt.Errorf("a function of the saga has panicked: %s\n%s", p.value, p.stack)
	} else if err == nil && d.seen.stuck() && !d.seen.Paused {
		d.stuck = fmt.Errorf("the run is stuck: %d tries of %s have failed while it is %v: %s", d.seen.Tries, nameOf(d.seen.Step), d.seen.Phase, d.seen.Error)
	}

	if err != nil {
		return fmt.Errorf("noting a failed try (%s): %w", briefly(cause), err)
	}

	return nil
}
