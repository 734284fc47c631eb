package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// sagaFlight is a try of a Call that is under way.
type sagaFlight struct {
	seen   *sagaRecord
	began  time.Time
	cancel context.CancelFunc
}

// errLeaving ends a turn whose grain moves. The reminder is still there, and the next silo goes on.
const errLeaving = sagaError("the run's grain leaves this silo")

// advance does what is due, until the run rests. The silo clears the reminder that it serves if it returns nil. So it returns
// nil only after a block that has set the next reminder, or has seen that the run needs none.
func (g *sagaGrain) advance(ctx context.Context) error {
	if g.flight != nil {
		if flies, err := g.watch(ctx); flies || err != nil {
			return err
		}
	}
	if _, ok := grains.Receive(ctx, g.driver); !ok {
		return errLeaving
	}
	defer func() { g.driver <- struct{}{} }()
	d := sagaDriver{sagaGrain: g}
	var err error
	if d.seen, err = g.begin(ctx); err != nil {
		return err
	}
	for !d.rests && err == nil {
		err = d.next(ctx)
	}
	if !d.seen.unfinished() && g.end != nil {
		g.end.run = d.seen
		close(g.end.found)
		g.end = nil
	}
	return errors.Join(err, d.panicked, d.stuck)
}

// begin returns the record from which a turn goes on. A run that was just started, and begins with a Step, is not read again.
// Its start may not have committed, but the block of that step checks where the run is. A Call would not.
func (g *sagaGrain) begin(ctx context.Context) (sagaRecord, error) {
	if r := g.started; r != nil {
		g.started = nil
		return *r, nil
	}
	return AtomicValue(ctx, g, g.run.Read)
}

// longestWatch bounds the time between two calls of watch.
const longestWatch = time.Minute

// watch is for a tick that comes while another turn waits for a call. It ends that call if the run was cancelled. The tick
// must not wait too, because it would hold a place that a Cancel needs. But its reminder is the only one that the run has
// if the other turn is cut off. So watch sets it anew. It returns false if the call is over.
func (g *sagaGrain) watch(ctx context.Context) (bool, error) {
	var f *sagaFlight
	r, err := AtomicValue(ctx, g, func(ctx context.Context) (sagaRecord, error) {
		r, err := g.run.Read(ctx)
		if f = g.flight; err != nil || f == nil {
			return r, err
		}
		return r, g.remind(ctx, time.Now().Add(min(max(time.Since(f.began), time.Second), longestWatch)))
	})
	if err != nil || f == nil {
		return false, err
	}
	if !r.isAt(f.seen) {
		f.cancel()
	}
	return true, nil
}

// sagaDriver is one turn that advances a run.
type sagaDriver struct {
	*sagaGrain
	seen  sagaRecord // as the last block has committed it, or as begin has returned it
	rests bool       // that block has provided for the next turn
	// triedMove says that this turn has tried to move the run.
	triedMove bool
	// For the silo's log: the first panic, and the last try of a run that is stuck.
	panicked, stuck error
}

// next makes one change of the position.
func (d *sagaDriver) next(ctx context.Context) error {
	r, now := d.seen, time.Now()
	if !r.unfinished() {
		if r.Phase != 0 && r.follow(d.program, nil) {
			return d.follow(ctx, nil)
		}
		if !r.due(now) {
			return d.change(ctx, nil, nil)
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
	// The run moves, and takes this build's options, before it may time out. The new rules may give it more time.
	s := plan.step(r.Step)
	if plan.version != r.Version && (!r.Again.After(now) || r.overdue(now) && !d.triedMove) {
		return d.move(ctx, plan)
	}
	if r.follow(d.program, s) {
		return d.follow(ctx, s)
	}
	if r.overdue(now) {
		return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
			if r.overdue(now) { // unless the signal has just come
				r.fail(timedOut, ErrTimeout.Error(), now)
			}
			return nil
		})
	}
	switch {
	case !r.due(now):
		return d.change(ctx, nil, nil)
	case !r.Begun:
		return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
			r.begin(s, now)
			return nil
		})
	case s.sort == callStep:
		return d.call(ctx, plan, s)
	}
	return d.block(ctx, plan, s)
}

// change is one atomic block. If the run is still where it was seen, it calls work and then apply; both may be nil. If the
// run has nothing to do then, it sets the reminder.
func (d *sagaDriver) change(ctx context.Context, work func(context.Context) error, apply func(*sagaRecord, time.Time) error) error {
	var rests bool
	r, err := AtomicValue(ctx, d.sagaGrain, func(ctx context.Context) (r sagaRecord, err error) {
		if r, err = d.run.Read(ctx); err != nil {
			return r, err
		}
		if apply != nil && r.isAt(&d.seen) {
			if r, err = d.make(ctx, r, work, apply); err != nil {
				return r, err
			}
		}
		rests = !r.due(time.Now())
		if at, ok := r.next(); ok && rests {
			err = d.remind(ctx, at)
		}
		return r, err
	})
	if err == nil {
		d.seen, d.rests = r, rests
	}
	return err
}

func (d *sagaDriver) make(ctx context.Context, r sagaRecord, work func(context.Context) error, apply func(*sagaRecord, time.Time) error) (_ sagaRecord, err error) {
	if work != nil {
		if err := work(ctx); err != nil {
			return r, err
		}
		if r, err = d.run.Read(ctx); err != nil { // it may have sent its own run a signal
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

// follow stores the times that the options of this build call for.
func (d *sagaDriver) follow(ctx context.Context, s *sagaStep) error {
	return d.change(ctx, nil, func(r *sagaRecord, _ time.Time) error {
		r.follow(d.program, s)
		return nil
	})
}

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
		r.follow(d.program, to.step(r.Step))
		return nil
	})
	if err == nil {
		return nil
	}
	return d.failed(ctx, &sagaStep{stepRules: stepRules{pause: time.Second}}, err, false)
}

// block tries a step that is an atomic block, or its compensation.
func (d *sagaDriver) block(ctx context.Context, plan *sagaPlan, s *sagaStep) error {
	action, try := d.action(ctx, s)
	if s.sort != awaitStep {
		var cancel context.CancelFunc
		try, cancel = context.WithTimeout(try, s.timeout)
		defer cancel()
	}
	var data []byte
	var own error // of the function, in the block's last attempt
	var late bool // the try's time was over when it returned
	err := d.change(try, func(ctx context.Context) error {
		data, own = action(ctx, d.sagaGrain, d.seen.Data, d.seen.Signals[s.name])
		end, _ := ctx.Deadline()
		late = !time.Now().Before(end)
		return own
	}, func(r *sagaRecord, now time.Time) error { return r.succeed(plan, s, data, now) })
	switch {
	case err == nil:
		return nil
	case late: // the block's error only says that its context has ended
		return d.failed(ctx, s.patient(), overran(own), isFinal(own) || !isFault(own))
	case own != nil && (isFinal(err) || ownDeadline(err)):
		return d.failed(ctx, s.patient(), err, true)
	}
	// If the block is in doubt, the next one finds the run elsewhere or keeps it from committing.
	return d.failed(ctx, s, err, isAnswer(err))
}

// patient returns the step with the rules for a try that has timed out. A lost message looks like a slow grain. So a step
// that has only the default of one try gets a few.
func (s sagaStep) patient() *sagaStep {
	if !s.retries {
		s.tries = stuckAfter
	}
	return &s
}

// overran is the error of a step whose function has returned own after its time.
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

// isFault says whether the error of a step's function blames the cluster or the build. That a grain has taken a call, and has
// not answered in time, does not: on this silo the call would have ended with the method's own error.
func isFault(err error) bool {
	_, panicked := errors.AsType[*stepPanic](err)
	for _, fault := range []error{wire.ErrFenced, wire.ErrNoSuchKind, wire.ErrIncompatible, wire.ErrPanic, wire.ErrDecode, wire.ErrReplyLost} {
		if errors.Is(err, fault) {
			return true
		}
	}
	return panicked || errors.Is(wire.Undone(err), wire.ErrAborted) || errors.Is(err, wire.ErrNotExecuted)
}

// ownDeadline says whether a step's function has failed because a context of its own has ended.
func ownDeadline(err error) bool {
	call, _ := errors.AsType[*grains.CallError](err)
	ended := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	return ended && !isFault(err) && (call == nil || call.Ended != nil)
}

// isAnswer says whether the error of a block is the application's own answer, and not a fault of the cluster or the build.
func isAnswer(err error) bool {
	_, call := errors.AsType[*grains.CallError](err)
	return !call && !isFault(err) && !unreached(err)
}

// flightGrace is how long a call may take to return after its context has ended.
const flightGrace = time.Second

// call tries a step that acts outside, or its compensation. Other turns run meanwhile.
func (d *sagaDriver) call(ctx context.Context, plan *sagaPlan, s *sagaStep) error {
	seen, g := d.seen, d.sagaGrain
	began := time.Now()
	end := began.Add(s.timeout)
	if limit := seen.limit(); !limit.IsZero() && limit.Before(end) {
		end = limit
	}
	action, try := d.action(context.Background(), s) // it is no part of the turn, which it may outlive
	try, cancel := context.WithDeadline(try, end)
	defer cancel()
	type result struct {
		data []byte
		err  error
	}
	done := make(chan result, 1) // one: nobody may wait for it any more
	go func() {
		data, err := action(try, g, seen.Data, nil)
		done <- result{data, err}
	}()
	wait, stop := context.WithDeadline(ctx, end.Add(flightGrace))
	defer stop()
	g.flight = &sagaFlight{&seen, began, cancel}
	got, ok := grains.Receive(wait, done)
	g.flight = nil
	switch {
	case !ok && (ctx.Err() != nil || wait.Err() == nil):
		return errLeaving
	case !ok:
		got.err = fmt.Errorf("no answer within %v, and the function ignores the end of its context: %w", s.timeout, context.DeadlineExceeded)
	case errors.Is(got.err, context.DeadlineExceeded) && time.Since(began) >= s.timeout:
		got.err = overran(got.err)
	}
	if got.err != nil {
		return d.failed(ctx, s, got.err, true)
	}
	err := d.change(ctx, nil, func(r *sagaRecord, now time.Time) error { return r.succeed(plan, s, got.data, now) })
	if err == nil {
		return nil
	}
	return d.failed(ctx, s, err, false)
}

// maxCallKey is the length of the longest idempotency key, or more.
const maxCallKey = 128

// action returns what is to be called at the run's position, and its context.
func (d *sagaDriver) action(ctx context.Context, s *sagaStep) (sagaAction, context.Context) {
	t := Try{Saga: d.program.name, Run: d.GrainID().Key(), Step: s.name, Key: d.seen.Nonce + "." + s.name, Failed: d.seen.Tries}
	action, key := s.do, t.Key
	if d.seen.Phase == Compensating {
		action, key = s.undo, t.Key+".undo"
	}
	return action, context.WithValue(withCallKey(ctx, d.seen.Values, key), tryKey{}, t)
}

// withCallKey sets the value that grains.CallKey reads.
func withCallKey(ctx context.Context, values *wire.Values, key string) context.Context {
	return wire.WithValue(wire.WithValues(ctx, values), "martinelli.key", key)
}

// failed notes a failed try. Only one that counts can fail the run.
func (d *sagaDriver) failed(ctx context.Context, s *sagaStep, cause error, counts bool) error {
	final := isFinal(cause)
	_, outgrown := errors.AsType[dataOutgrown](cause)
	err := d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
		if counts {
			r.Spent++
		}
		// A pivot's call may have taken effect. Without a compensation, only its own answer can turn the run back.
		undoable := !r.Firm || slices.Contains(r.Undo, s.label)
		spent := s.tries > 0 && r.Spent >= s.tries
		if counts && r.Phase == Running && !r.Past && (final || undoable && (spent || outgrown)) {
			r.Cause = wire.AppendError(nil, cause, d.program.errors)
			r.fail(stepFailed, briefly(cause), now)
		} else {
			r.retry(cause, s.pause, now)
		}
		return nil
	})
	if p, ok := errors.AsType[*stepPanic](cause); ok && d.panicked == nil {
		d.panicked = fmt.Errorf("a function of the saga has panicked: %s\n%s", p.value, p.stack)
	} else if err == nil && d.seen.stuck() {
		d.stuck = fmt.Errorf("the run is stuck: %d tries of %s have failed while it is %v: %s", d.seen.Tries, nameOf(d.seen.Step), d.seen.Phase, d.seen.Error)
	}
	if err != nil {
		return fmt.Errorf("noting a failed try (%s): %w", briefly(cause), err)
	}
	return nil
}
