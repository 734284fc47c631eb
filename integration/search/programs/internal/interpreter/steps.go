package interpreter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
	"github.com/martinelli-go/martinelli/txn"
)

// The durations are simulated time. They are odd, so that a sleep and a deadline rarely end at the same instant.
const (
	shortSleep = 11 * time.Millisecond
	longSleep  = 2003 * time.Millisecond
	// A step's timeout is baseTimeout, plus timeoutPerStep for each step before it.
	baseTimeout    = time.Second
	timeoutPerStep = 7 * time.Millisecond
	// deadlineMargin is how long before a deadline an operation may give up.
	deadlineMargin = 50 * time.Millisecond
)

// zonedTime is the time in all arguments, results and journal entries.
var zonedTime = time.Date(2020, time.March, 1, 7, 0, 0, 0, time.FixedZone("JST", 9*60*60))

// errImpatient is the cause with which the contexts of steps end. Errors must match the context's error all the same.
var errImpatient = errors.New("the program's time is over")

type plainValueKey struct{}

// frame is what the steps of one sequence run in, besides their context.
type frame struct {
	run    *run
	caller grains.Caller
	// worker is nil outside of workers.
	worker *instance
	// hasTurn is false for goroutines, and for the functions of grains.Parallel.
	hasTurn  bool
	readOnly bool
	// returned is closed when the method or hook has returned. It is nil for the program's caller.
	returned chan struct{}
	// deadline is zero if no step has set one.
	deadline time.Time
	// attempt is nil outside of transactions.
	attempt *attempt
}

func (f *frame) isExpired() bool {
	return !f.deadline.IsZero() && time.Until(f.deadline) < deadlineMargin
}

// finish stores a result. It continues a panic, whose value the caller has recovered.
func (f *frame) finish(result *program.Result, err error, panicked any) {
	ended := resultOf(err, panicked)
	ended.Expired = f.isExpired()
	ended.Overdue = ended.Expired && time.Now().After(f.deadline)
	f.run.update(func() { *result = ended })

	if panicked != nil {
		panic(panicked)
	}
}

// execute runs a sequence of steps, and records how it ends.
func (f *frame) execute(ctx context.Context, execution *program.Execution, steps []program.Step) (err error) {
	defer func() { f.finish(&execution.Result, err, recover()) }()

	return f.sequence(ctx, execution, steps)
}

// executeAlone is execute for a sequence whose result nobody receives.
func (f *frame) executeAlone(ctx context.Context, execution *program.Execution, steps []program.Step) {
	defer func() { _ = recover() }() // the execution has recorded the panic

	_ = f.execute(ctx, execution, steps)
}

func (f *frame) sequence(ctx context.Context, execution *program.Execution, steps []program.Step) error {
	for i := range steps {
		err := f.step(ctx, execution, &steps[i])
		if err != nil && !f.ignores(ctx, &steps[i], err) {
			return err
		}
	}

	return nil
}

// ignores follows the manual: a function returns the error that says that its transaction has been aborted.
func (f *frame) ignores(ctx context.Context, step *program.Step, err error) bool {
	if f.attempt != nil && (ctx.Err() != nil || errors.Is(err, txn.ErrAborted)) {
		return false
	}

	return step.Has(program.IgnoresError) && !f.isExpired()
}

func (f *frame) begin(execution *program.Execution, step *program.Step) *program.Record {
	record := &program.Record{Step: step.ID, Late: !f.deadline.IsZero() && time.Now().After(f.deadline)}
	f.run.update(func() { execution.Records = append(execution.Records, record) })
	f.noteActivity()

	return record
}

// step runs one step, and records it.
func (f *frame) step(ctx context.Context, execution *program.Execution, step *program.Step) (err error) {
	record := f.begin(execution, step)
	defer func() { f.finish(&record.Result, err, recover()) }()

	value, err := f.perform(ctx, record, step)
	f.noteActivity()
	f.run.update(func() { record.Value = value })

	return err
}

func (f *frame) perform(ctx context.Context, record *program.Record, step *program.Step) (value string, err error) {
	switch step.Op {
	case program.Call:
		return f.call(ctx, record, step)
	case program.Transaction:
		return f.transaction(ctx, record, step)
	case program.Add:
		return "", f.worker.add(ctx, step.ID)
	case program.Read:
		return f.worker.read(ctx)
	case program.Save:
		return "", f.worker.full.save(ctx, step.ID)
	case program.Append:
		return "", f.worker.full.journal.Append(ctx, Entry{Step: step.ID, At: zonedTime})
	case program.Count:
		return "", Counters.At(f.caller, f.run.key(step.ID)).Add(ctx, 1)
	case program.Publish:
		return "", Events.At(f.caller, f.run.key(step.Grain)).Publish(ctx, f.request(record, step))
	case program.Remind:
		f.run.setReminder(step.Grain, f.request(record, step))
		return "", SetWorkerTick(ctx, f.target(step), grains.In(time.Millisecond))
	case program.StartSaga:
		request := f.request(record, step)
		return "", f.run.lab.errand.At(f.caller, fmt.Sprint(request.Run, "-", request.Invocation)).Start(ctx, request)
	case program.Pay:
		return f.pay(ctx, step)
	case program.Fail:
		return "", failure(step)
	case program.Panic:
		panic(plannedPanic)
	case program.Sleep:
		return f.sleep(step), nil
	case program.WithValues:
		return "", f.withValues(ctx, record, step)
	case program.WithDeadline:
		return "", f.withDeadline(ctx, record, step)
	case program.Parallel:
		return "", f.parallel(ctx, record, step)
	case program.Go:
		f.spawn(ctx, record, step)
		return "", nil
	case program.Leave:
		return f.leave(ctx, record, step), nil
	case program.Retry:
		return "", f.retry(ctx, record, step)
	}

	panic(fmt.Sprintf("unknown operation %q", step.Op))
}

func (w *instance) add(ctx context.Context, step int) error {
	return w.added.Update(ctx, func(steps *[]int) error {
		*steps = append(*steps, step)
		return nil
	})
}

func (w *instance) read(ctx context.Context) (string, error) {
	steps, err := w.added.Read(ctx)
	if err != nil {
		return "", err
	}

	slices.Sort(steps)

	return fmt.Sprint(steps), nil
}

// save restores the value in memory after a failure, so that a later save does not store it.
func (w *worker) save(ctx context.Context, step int) error {
	before := w.saved.Value
	w.saved.Value = with(before, step)

	err := w.saved.Save(ctx)
	if err != nil {
		w.saved.Value = before
	}

	return err
}

// sleep also checks that no other turn of the grain runs meanwhile.
func (f *frame) sleep(step *program.Step) string {
	duration := shortSleep
	if step.Form != program.Short && (step.Has(program.StaysSlow) || f.run.isFirstSleep(step.ID)) {
		duration = longSleep
	}

	before := f.conflictingActivity()
	time.Sleep(duration)
	if f.conflictingActivity() != before {
		return program.Overlapped
	}

	return ""
}

// noteActivity counts that a turn of the grain is running its own code.
func (f *frame) noteActivity() {
	if !f.hasTurn {
		return
	}

	f.run.update(func() {
		grain := &f.run.grains[f.worker.index()]
		grain.activity++
		if !f.readOnly {
			grain.exclusiveActivity++
		}
	})
}

// conflictingActivity returns a number that changes when a turn runs that must not run beside this one.
func (f *frame) conflictingActivity() (count int) {
	if !f.hasTurn {
		return 0
	}

	f.run.update(func() {
		grain := &f.run.grains[f.worker.index()]
		count = grain.activity
		if f.readOnly {
			count = grain.exclusiveActivity
		}
	})

	return count
}

func (f *frame) withValues(ctx context.Context, record *program.Record, step *program.Step) error {
	ctx = requestValue.With(ctx, program.RequestValue(step.ID))
	ctx = context.WithValue(ctx, plainValueKey{}, program.RequestValue(step.ID))

	return f.execute(ctx, f.run.newExecution(record), step.Body)
}

func (f *frame) withDeadline(ctx context.Context, record *program.Record, step *program.Step) error {
	inner, ctx, cancel := f.limited(ctx, step)
	defer cancel()

	return inner.execute(ctx, f.run.newExecution(record), step.Body)
}

// limited returns a frame and a context with the timeout of a step.
func (f *frame) limited(ctx context.Context, step *program.Step) (*frame, context.Context, context.CancelFunc) {
	inner := *f
	deadline := time.Now().Add(baseTimeout + time.Duration(step.ID)*timeoutPerStep)
	if f.deadline.IsZero() || deadline.Before(f.deadline) {
		inner.deadline = deadline
	}

	if !step.Has(program.Cancels) {
		ctx, cancel := context.WithDeadlineCause(ctx, deadline, errImpatient)
		return &inner, ctx, cancel
	}

	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(time.Until(deadline), func() { cancel(errImpatient) })

	return &inner, ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}
