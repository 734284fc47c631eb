package interpreter

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
	"github.com/martinelli-go/martinelli/txn"
)

// maxMessage is the cluster's limit for arguments and results. The padding exceeds it by more than the room for an envelope.
const maxMessage = 256 << 10

var padding = make([]byte, maxMessage+64<<10)

// maxRounds limits the attempts of a retry loop.
const maxRounds = 4

// invocation is what a request stands for.
type invocation struct {
	step     *program.Step
	record   *program.Record
	deadline time.Time
	attempt  *attempt
	// holding is signalled when the call of a Leave step has begun to wait. Its capacity is 1, so that the callee never blocks.
	holding chan struct{}
}

func (f *frame) target(step *program.Step) Worker { return f.run.reference(f.caller, step.Grain) }

// request registers an invocation of a step's body.
func (f *frame) request(record *program.Record, step *program.Step) Request {
	call := &invocation{step: step, record: record, holding: make(chan struct{}, 1)}
	if !step.IsBackground() {
		call.deadline = f.deadline
		call.attempt = f.attempt
	}

	request := Request{Run: f.run.id, Invocation: f.run.register(call), At: zonedTime}
	if step.Has(program.LargeArgument) {
		request.Padding = padding
	}

	return request
}

func (f *frame) call(ctx context.Context, record *program.Record, step *program.Step) (string, error) {
	target := f.target(step)
	request := f.request(record, step)

	switch {
	case step.Has(program.Delayed):
		return "", f.delay(ctx, step, request)
	case step.Has(program.IfActive):
		target = f.run.reference(grains.IfActive(f.caller), step.Grain)
	}

	switch step.Form {
	case program.OneWay:
		return "", target.OneWay(ctx, request)
	case program.Ordered:
		return "", target.Ordered(ctx, request)
	case program.Durable:
		return "", target.Durable(ctx, request)
	case program.ReadOnly:
		return describe(target.ReadOnly(ctx, request))
	case program.Reentrant:
		return describe(target.Reentrant(ctx, request))
	case program.Idempotent:
		return describe(target.Idempotent(ctx, request))
	case program.Transactional:
		return describe(target.Transactional(ctx, request))
	}

	return describe(target.Plain(ctx, request))
}

// delay stores a delayed call.
func (f *frame) delay(ctx context.Context, step *program.Step, request Request) error {
	later := grains.Delayed(f.caller, strconv.Itoa(request.Invocation), time.Now().Add(shortSleep))
	return f.run.reference(later, step.Grain).Durable(ctx, request)
}

func describe(reply Reply, err error) (string, error) {
	if err != nil {
		return "", err
	}

	return program.ReplyValue(reply.Step, zoneOffset(reply.At)), nil
}

// enter returns the frame of a method or a hook, which must end with exit. The worker is nil in the step of a saga.
func (r *run) enter(c grains.Caller, w *instance, call *invocation) *frame {
	f := &frame{run: r, caller: c, worker: w, hasTurn: w != nil, returned: make(chan struct{}), deadline: call.deadline, attempt: call.attempt}
	f.readOnly = call.step != nil && call.step.Form == program.ReadOnly
	f.noteActivity()
	r.lab.running.Add(1)

	return f
}

func (f *frame) exit() {
	close(f.returned)
	f.run.lab.running.Add(-1)
}

// arrive records what the method or hook has received.
func (f *frame) arrive(ctx context.Context, execution *program.Execution, at time.Time) {
	saw := program.Arrival{RequestValue: requestValue.Of(ctx), ZoneOffset: zoneOffset(at)}
	saw.PlainValue, _ = ctx.Value(plainValueKey{}).(string)
	saw.AtDeadline = !f.deadline.IsZero() && !time.Now().Before(f.deadline)
	if f.worker != nil {
		saw.Grain = f.worker.index()
	}

	f.run.update(func() { execution.Saw = saw })
}

// serve runs the body of a call.
func (w *instance) serve(ctx context.Context, request Request) (Reply, error) {
	call := w.run().invocation(request.Invocation)
	f := w.run().enter(w.grain, w, call)
	defer f.exit()

	execution := f.run.newExecution(call.record)
	f.arrive(ctx, execution, request.At)

	reply := Reply{Step: call.step.ID, At: zonedTime}
	if call.step.Has(program.LargeResult) {
		reply.Padding = padding
	}

	defer f.epilogue(call)

	return reply, f.execute(ctx, execution, call.step.Body)
}

// epilogue applies the options of a call that take effect when its method ends.
func (f *frame) epilogue(call *invocation) {
	if call.step.Has(program.Lingers) && f.sleep(call.step) == program.Overlapped {
		f.run.report("another turn ran while the method of #%d lingered", call.step.ID)
	}
	if call.step.Has(program.Deactivates) {
		grains.Deactivate(f.worker.grain)
	}
}

// deliver runs the body of work that is delivered at least once. It ignores duplicates and hides errors, so the body runs once.
func (l *Lab) deliver(ctx context.Context, c grains.Caller, w *instance, request Request) {
	r := l.run(request.Run)
	call := r.invocation(request.Invocation)

	execution := r.firstExecution(call.record)
	if execution == nil {
		return
	}

	f := r.enter(c, w, call)
	defer f.exit()

	f.arrive(ctx, execution, request.At)
	f.executeAlone(ctx, execution, call.step.Body)
	f.epilogue(call)
}

// retry is the loop of the manual's section on unknown outcomes. Each round is an execution.
func (f *frame) retry(ctx context.Context, record *program.Record, step *program.Step) error {
	err := f.firstRound(ctx, record, step)

	for range maxRounds - 1 {
		id, isUnknown := txn.IDOf(err)

		switch {
		case isUnknown:
			time.Sleep(100 * time.Millisecond)
			err = f.round(txn.Retry(ctx, id), record, step.Body)
		case errors.Is(err, txn.ErrAborted):
			err = f.round(ctx, record, step.Body[:1])
		default:
			return err
		}
	}

	return err
}

func (f *frame) firstRound(ctx context.Context, record *program.Record, step *program.Step) error {
	if !step.Has(program.Hurries) {
		return f.round(ctx, record, step.Body[:1])
	}

	hurried, ctx, cancel := f.limited(ctx, step)
	defer cancel()

	return hurried.round(ctx, record, step.Body[:1])
}

// round returns the error of the first step. A second step uses the same context.
func (f *frame) round(ctx context.Context, record *program.Record, steps []program.Step) (err error) {
	execution := f.run.newExecution(record)
	defer func() { f.finish(&execution.Result, err, recover()) }()

	err = f.step(ctx, execution, &steps[0])
	if len(steps) > 1 {
		_ = f.step(ctx, execution, &steps[1])
	}

	return err
}
