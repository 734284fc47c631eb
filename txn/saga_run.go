package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the caller's side of a saga, on any node. Each method of Run is a call of the run's grain (saga_grain.go). Data
// and signals are sent in encoded form. Their codecs come from the saga's kind at the caller's node, so Start, Wait, Data and
// Send need that kind in Config.Grains.

// sagaError is an error that can be a constant. Unlike errors.New, it runs no code when a program starts: see saga.go.
type sagaError string

func (e sagaError) Error() string { return string(e) }

// Errors of sagas, for errors.Is.
var (
	// ErrNoRun: no run has that id. It was never started, was deleted, or finished longer ago than runs are kept.
	ErrNoRun error = sagaError("no such run: it was never started, or it has finished and is forgotten")
	// ErrTooLate: the run has finished, has failed, or has reached its pivot.
	ErrTooLate error = sagaError("it is too late for that")
	// ErrUnfinished: the run cannot be deleted yet.
	ErrUnfinished error = sagaError("the run has not finished")
	// ErrRunLimit: an id, the data, a signal or a page is outside of its limits.
	ErrRunLimit error = sagaError("outside of the limits of sagas")
	// ErrNoSignal: no version of the saga awaits that signal in the build of the run's silo.
	ErrNoSignal error = sagaError("the saga awaits no such signal")
	// ErrNotPaused: only a paused run can be repaired.
	ErrNotPaused error = sagaError("the run is not paused")
	// ErrRound: a signal for a loop names no round, or one that the run has not reached. See [SignalOf.InRound].
	ErrRound error = sagaError("the signal does not name the run's round")
	// ErrWaitInBlock: Wait was called inside a transaction, whose locks would keep the run from continuing.
	ErrWaitInBlock error = sagaError("a run cannot be awaited inside a transaction. Wait after the transaction")
	// ErrCancelled is the cause of a [Failure] after Cancel.
	ErrCancelled error = sagaError("the run was cancelled")
	// ErrAbandoned is the cause of a [Failure] after Abandon.
	ErrAbandoned error = sagaError("the run was abandoned")
	// ErrTimeout is the cause of a [Failure] if a signal, or the run's end, did not come in time.
	ErrTimeout error = sagaError("the run has timed out")
)

// Phase is the stage of its life cycle that a run is in.
type Phase uint8

// The phases. The last three are those of finished runs.
const (
	// Running: steps are being executed.
	Running Phase = iota + 1
	// Compensating: the run has failed or was cancelled, and compensations are being executed.
	Compensating
	// Completed: all steps were executed.
	Completed
	// Compensated: all compensations were executed.
	Compensated
	// Abandoned: the run was ended without its remaining compensations.
	Abandoned
)

func (p Phase) String() string {
	if p < Running || p > Abandoned {
		return "none"
	}
	return [...]string{"running", "compensating", "completed", "compensated", "abandoned"}[p-1]
}

// MarshalText is String.
func (p Phase) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// Status describes a run at one moment.
type Status struct {
	ID      string `json:"id"`
	Version uint32 `json:"version"`
	Phase   Phase  `json:"phase"`
	// Step is the step that is executed or compensated next, or "" if the run has finished. Awaits reports whether that step
	// waits for its signal.
	Step   string `json:"step,omitempty"`
	Awaits bool   `json:"awaits,omitempty"`
	// Round counts the rounds of that step from 1, if it is inside a loop.
	Round int `json:"round,omitempty"`
	// Paused reports that the step has failed, and that the run waits for [Run.Resume]. Queued reports that the run waits in the
	// queue of a limit. Children counts its children that are running.
	Paused   bool `json:"paused,omitempty"`
	Queued   bool `json:"queued,omitempty"`
	Children int  `json:"children,omitempty"`
	// Tries counts the failed attempts of the step.
	Tries int `json:"tries,omitempty"`
	// Stuck reports that five or more attempts have failed, that the run is paused, or that the silo's build cannot continue the
	// run.
	Stuck bool `json:"stuck"`
	// ReachedPivot reports that a run in the phase Running can no longer be cancelled.
	ReachedPivot bool `json:"reached_pivot,omitempty"`
	// Problem is the error of the last attempt, or what the build lacks.
	Problem string `json:"problem,omitempty"`
	// Cause is why the run does not complete, with the name of the step.
	Cause string `json:"cause,omitempty"`
	// Uncompensated names the steps of an abandoned run whose compensations were not executed.
	Uncompensated []string `json:"uncompensated,omitempty"`

	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended,omitzero"`
	// Wakes is when the sleep, the retry delay or the wait of an unfinished run ends; zero if there is no such time.
	Wakes time.Time `json:"wakes,omitzero"`
}

// WaitsFor returns what an unfinished run waits for: "repair", "retry", "signal", "children", "limit" or "time". It is "" if the
// run is executing or has finished.
func (s Status) WaitsFor() string {
	switch {
	case s.Paused:
		return "repair"
	case s.Queued:
		return "limit"
	case s.Awaits:
		return "signal"
	case s.Tries > 0 && s.Wakes.After(time.Now()):
		return "retry"
	case s.Children > 0:
		return "children"
	case s.Wakes.After(time.Now()):
		return "time"
	}

	return ""
}

// status turns a summary, as the run's grain has sent it, into a Status.
func (r *sagaRecord) status() Status {
	s := Status{
		ID: r.ID, Version: r.Version, Phase: r.Phase, Step: stepNameOf(r.Step), Awaits: r.awaitsSignal(), Tries: r.Tries,
		Stuck: r.isStuck(), ReachedPivot: r.Phase == Running && r.reachedPivot(), Problem: r.Problem, Started: r.Started, Ended: r.Ended,
		Round: int(r.Round), Paused: r.Paused, Queued: r.Queued != "", Children: r.RunningChildren,
	}
	if s.Problem == "" {
		s.Problem = r.Error
	}
	if r.Reason != 0 {
		s.Cause = stepNameOf(r.Failed) + ": " + r.Why
	}
	if at, ok := r.nextActionTime(); ok && r.isUnfinished() {
		s.Wakes = at
	}

	if r.Phase == Abandoned {
		for _, label := range r.Undo {
			s.Uncompensated = append(s.Uncompensated, stepNameOf(label))
		}
	}

	return s
}

func (r *sagaRecord) isStuck() bool {
	return r.Tries >= stuckAfterAttempts || r.Paused || r.Problem != ""
}

// Failure is the error of a run that has finished without completing. errors.Is and errors.As find its cause. They do not find
// the errors of calls and contexts in it, such as grains.ErrUnknown: the outcome of the run is known.
type Failure struct {
	// Saga and Run are the saga's name and the run's id. Step is where the run was when it failed.
	Saga, Run, Step string
	// Cause is the step's last error, [ErrCancelled], [ErrTimeout] or [ErrAbandoned]. The exported errors of the saga's package
	// keep their identity, and so does [ErrRunLimit]. It is a context.DeadlineExceeded if the last attempt of a Step or Call
	// exceeded its Timeout.
	Cause error
}

func (f *Failure) Error() string {
	return fmt.Sprintf("run %q of saga %s failed at %s: %v", f.Run, f.Saga, f.Step, f.Cause)
}

// Is reports whether the cause matches target, unless target is an error of a call or a context.
func (f *Failure) Is(target error) bool { return !isUnanswered(target) && errors.Is(f.Cause, target) }

// As finds target in the cause, unless target is for an *InDoubt or a *grains.CallError.
func (f *Failure) As(target any) bool {
	switch target.(type) {
	case **InDoubt, **grains.CallError:
		return false
	}
	return errors.As(f.Cause, target)
}

// isUnanswered reports whether an error comes from a call or transaction that did not get an answer.
func isUnanswered(err error) bool {
	for _, e := range []error{wire.ErrUnknown, wire.ErrNotExecuted, wire.ErrAborted, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, e) {
			return true
		}
	}

	return false
}

// Run is a reference to one run of a saga. Its methods are calls of the run's grain, and may be called from any goroutine. All
// except Delete are safe to repeat. Inside a transaction they are part of the transaction, except Wait. All but Start and Delete
// return [ErrNoRun] if there is no such run.
//
// The methods return when their context ends, even if a slow [Step] keeps the run busy. The error then matches
// grains.ErrNotExecuted if the call has had no effect and never will, and grains.ErrUnknown if it may have one.
type Run[T any] struct{ run runRef }

// AnyRun is a [Run] of any saga.
type AnyRun interface{ ref() runRef }

// runRef is a Run without its type, so that its methods are compiled once.
type runRef struct {
	caller   grains.Caller
	saga, id string
}

// maxRunID bounds the id of a run, in bytes.
const maxRunID = 256

// At returns the run with that id, which has 1 to 256 bytes. It makes no call.
func (s SagaOf[T]) At(c grains.Caller, id string) Run[T] { return Run[T]{runRef{c, s.name, id}} }

func (r Run[T]) ref() runRef { return r.run }

func (r runRef) call(ctx context.Context, op sagaOp, request sagaRequest) (sagaReply, error) {
	if op != opList {
		if err := checkRunID(r.id); err != nil {
			return sagaReply{}, err
		}
	}

	return wire.Call(ctx, wire.NewRef(r.caller, SagaPrefix+r.saga, r.id), op.method(), request)
}

// send makes a call and ignores its reply, which is empty.
//
//go:noinline
func (r runRef) send(ctx context.Context, op sagaOp, signal string, data []byte) error {
	_, err := r.call(ctx, op, sagaRequest{Name: signal, Data: data})
	return err
}

func checkRunID(id string) error {
	if id == "" || len(id) > maxRunID {
		return fmt.Errorf("%w: the id of a run has %d bytes: give it 1 to %d", ErrRunLimit, len(id), maxRunID)
	}
	return nil
}

// program returns the saga as the caller's node knows it.
func (r runRef) program() (*sagaProgram, error) {
	k, _ := wire.Of(r.caller).Hosted(SagaPrefix + r.saga)
	if p := programOf(k); p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("saga %s: %w: add the Shared() of its package to this node's Config.Grains", r.saga, wire.ErrNoSuchKind)
}

// programOf returns the program of a saga's kind, or nil for any other kind.
func programOf(k grains.Kind) *sagaProgram {
	if k.Grain() == nil {
		return nil
	}
	m, _ := k.Grain().Method(uint32(opStart)).(startMethod)
	return m.program
}

func (r Run[T]) codec() (*sagaProgram, wire.Codec[T], error) {
	p, err := r.run.program()
	if err != nil {
		return nil, wire.Codec[T]{}, err
	}

	codec, ok := codecAs[T](p.codec, p.recode)
	if !ok {
		err = dataTypeMismatchError(r.run.saga)
	}

	return p, codec, err
}

// codecAs returns codec as a wire.Codec[T], and false if it is for another type. If T is wire.Encoded, the caller passes
// encoded values, and gets a codec that uses recode.
//
//go:noinline
func codecAs[T any](codec any, recode func([]byte) ([]byte, error)) (wire.Codec[T], bool) {
	if _, encoded := any((*T)(nil)).(*wire.Encoded); encoded {
		codec = wire.EncodedCodec(recode)
	}
	typed, ok := codec.(wire.Codec[T])
	return typed, ok
}

// Start stores a new run, which the silos then finish. If a run has that id already, Start returns nil and ignores data. Inside a
// transaction the run starts if the transaction commits. Its steps get the values of ctx ([grains.Value]).
//
// Each new run has new idempotency keys, even if a step starts it again after a restore. To repeat the keys, use [Children], or put
// the starting step's grains.CallKey into data and derive the keys from that.
func (r Run[T]) Start(ctx context.Context, data T) error {
	_, codec, err := r.codec()
	if err == nil {
		err = r.run.send(ctx, opStart, "", codec.Append(nil, data))
	}
	return err
}

// maxWaitWithoutReply is how long Wait keeps retrying while no silo answers.
const maxWaitWithoutReply = time.Minute

// Wait waits until the run has finished, and returns its data. If it did not complete, the error is a *[Failure], and all
// compensations have been executed unless the run was abandoned. Any other error says nothing about the run: ctx has ended, or no
// silo has answered for a minute. A run does not answer during a [Step], so twice the Timeout of each Step is added to that
// minute.
//
// A grain that waits keeps its turn unless its method is reentrant. Steps that call this grain then wait too.
func (r Run[T]) Wait(ctx context.Context) (data T, err error) {
	p, codec, err := r.codec()
	if err != nil {
		return data, err
	}

	run, err := r.run.waitUntilFinished(ctx, maxWaitWithoutReply+p.maxTurnDuration())
	if err != nil {
		return data, err
	}

	data, err = codec.Decode(run.Data)
	if err != nil || run.Phase == Completed {
		return data, err
	}

	return data, r.run.failure(p, &run)
}

// failure returns the error that explains why a finished run did not complete.
func (r runRef) failure(p *sagaProgram, run *sagaRecord) error {
	f := &Failure{Saga: r.saga, Run: r.id, Step: stepNameOf(run.Failed)}
	switch {
	case run.Phase == Abandoned:
		f.Cause = ErrAbandoned
	case run.Reason == cancelled:
		f.Cause = ErrCancelled
	case run.Reason == timedOut:
		f.Cause = ErrTimeout
	default:
		f.Cause = wire.DecodeError(run.Cause, p.causes())
	}

	return f
}

// runLimitCause is the number of ErrRunLimit in the stored cause of a failure. It cannot collide with the numbers that grainc
// gives to a package's errors, which count from 1. Release 0.5 skips it.
const runLimitCause = 1 << 30

// causes returns the errors that keep their identity in a stored cause: those of the saga's package, and ErrRunLimit.
func (p *sagaProgram) causes() *wire.ErrorTable {
	var table wire.ErrorTable
	if p.errors != nil {
		table = *p.errors
	}
	table.Errors = append(slices.Clip(table.Errors), wire.Sentinel(runLimitCause, ErrRunLimit))

	return &table
}

// waitUntilFinished repeats the grain's long poll until the run has finished. It also repeats calls that got no answer, until no
// answer has arrived for maxSilence.
func (r runRef) waitUntilFinished(ctx context.Context, maxSilence time.Duration) (sagaRecord, error) {
	if wire.BlockOf(ctx) != nil {
		return sagaRecord{}, ErrWaitInBlock
	}

	for lastReply := time.Now(); ; {
		reply, err := r.call(ctx, opWait, sagaRequest{})
		switch {
		case err == nil && !reply.Run.isUnfinished():
			return reply.Run, nil
		case err == nil:
			lastReply = time.Now()
		case ctx.Err() != nil:
			return sagaRecord{}, fmt.Errorf("the wait for run %q of saga %s has ended, and the run may go on. Wait again, or ask for its Status: %w",
				r.id, r.saga, ctx.Err())
		case !isUnanswered(err) || time.Since(lastReply) > maxSilence:
			return sagaRecord{}, err
		}

		backoff.Sleep(ctx, 100*time.Millisecond) // the grain may be moving
	}
}

// Data returns the run's data as its last step has left it.
func (r Run[T]) Data(ctx context.Context) (data T, err error) {
	_, codec, err := r.codec()
	if err != nil {
		return data, err
	}

	reply, err := r.run.call(ctx, opData, sagaRequest{})
	if err != nil {
		return data, err
	}

	return codec.Decode(reply.Run.Data)
}

// Status returns the run's current status.
func (r Run[T]) Status(ctx context.Context) (Status, error) {
	reply, err := r.run.call(ctx, opStatus, sagaRequest{})
	return reply.Run.status(), err
}

// Cancel fails the run with [ErrCancelled], and ends the context of a [Call] that is in progress. If it returns nil, the run will
// be compensated or has been. Error: [ErrTooLate].
func (r Run[T]) Cancel(ctx context.Context) error { return r.run.send(ctx, opCancel, "", nil) }

// Repair replaces the data of a run that [StepOf.PauseOnFailure] has paused. The run stays paused until [Run.Resume].
// Errors: [ErrNotPaused] and [ErrRunLimit]. A silo of release 0.4 answers grains.ErrNoSuchMethod.
func (r Run[T]) Repair(ctx context.Context, data T) error {
	_, codec, err := r.codec()
	if err == nil {
		err = r.run.send(ctx, opRepair, "", codec.Append(nil, data))
	}
	return err
}

// Resume makes a paused run retry its step. It also ends the delay after a failed attempt or a [Later], and applies the current
// version and its options to a waiting run. It does not end a sleep that those options still call for.
func (r Run[T]) Resume(ctx context.Context) error { return r.run.send(ctx, opResume, "", nil) }

// Abandon finishes the run at once, without further steps or compensations. It is for a compensation that can never succeed:
// [Status.Uncompensated] then names the steps that you must compensate yourself. Error: [ErrTooLate].
func (r Run[T]) Abandon(ctx context.Context) error { return r.run.send(ctx, opAbandon, "", nil) }

// Delete deletes a finished run before its [SagaOf.Keep] is over. It returns nil if there is no run. The id can then start a new
// run, whose steps have other idempotency keys. So delete a run only when nobody may repeat its Start. Errors: [ErrUnfinished],
// and those of [State.Delete]. A silo of a release that lacks this method answers grains.ErrNoSuchMethod.
func (r Run[T]) Delete(ctx context.Context) error { return r.run.send(ctx, opDelete, "", nil) }

// Send stores the signal in a run. Only the first value counts: sending again returns nil. Inside a transaction the signal is
// sent if the transaction commits. Errors: [ErrNoRun], [ErrNoSignal], [ErrTooLate], [ErrRound] and [ErrRunLimit].
func (s SignalOf[V]) Send(ctx context.Context, run AnyRun, value V) error {
	return s.deliver(ctx, run.ref(), opSignal, value)
}

// Repair replaces the value of the signal in a paused run, or gives it one. It is otherwise like [Run.Repair].
func (s SignalOf[V]) Repair(ctx context.Context, run AnyRun, value V) error {
	return s.deliver(ctx, run.ref(), opRepair, value)
}

func (s SignalOf[V]) deliver(ctx context.Context, r runRef, op sagaOp, value V) error {
	p, err := r.program()
	if err != nil {
		return err
	}

	codec, ok := codecAs[V](p.signals[s.name].codec, nil)
	if !ok {
		return p.noSignalError(s.name)
	}

	_, err = r.call(ctx, op, sagaRequest{Name: s.name, Data: codec.Append(nil, value), Round: uint64(s.round)})
	return err
}

func (p *sagaProgram) noSignalError(name string) error {
	return fmt.Errorf("signal %.64q to saga %s: %w: add a txn.Await, or finish the upgrade", name, p.name, ErrNoSignal)
}
