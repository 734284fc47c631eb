package txn

// The files saga*.go must not run any code during package initialization, so that the linker can drop all of them from programs
// without a saga.

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the API with which an application declares a saga. A declaration only holds values: saga_program.go checks
// and compiles it when generated code asks for the saga's kind. The generic types are thin wrappers around types that take the
// data as any, so that little code is compiled for each data type.

// SagaOf is a saga whose runs have data of type T. [Saga] declares one. Its methods may be called from any goroutine.
type SagaOf[T any] struct{ sagaDeclaration }

// sagaDeclaration is the type-erased form of a SagaOf. Its functions take the data as an any that holds a *T, so the code that
// uses it is compiled only once.
type sagaDeclaration struct {
	name          string
	version       uint32
	steps         []stepDeclaration
	earlier       []finishesDeclaration
	migrations    []movesDeclaration
	keep, timeout time.Duration
}

// finishesDeclaration holds the arguments of one call of Finishes.
type finishesDeclaration struct {
	version uint32
	steps   []stepDeclaration
}

// movesDeclaration holds the arguments of one call of Moves.
type movesDeclaration struct {
	version uint32
	convert func(data any) error
}

//go:noinline
func eraseStepTypes[T any](steps []StepOf[T]) []stepDeclaration {
	all := make([]stepDeclaration, len(steps))
	for i, s := range steps {
		all[i] = s.stepDeclaration
	}
	return all
}

// eraseDataType returns a wrapper of f that takes the data as any. It returns nil if f is nil.
//
//go:noinline
func eraseDataType[T, R any](f func(*T) R) func(any) R {
	if f == nil {
		return nil
	}
	return func(data any) R { return f(data.(*T)) }
}

// Saga declares steps that are executed one after the other, whatever happens to the silos. If a step fails, the steps before it
// are compensated, in reverse order.
//
//	var Buy = txn.Saga("buy", txn.Step(reserve, release), txn.Call(pay, refund), txn.Step(ship, nil))
//
//	run := Buy.At(c, "order-17")
//	err := run.Start(ctx, Order{Wine: "rioja"})
//	order, err := run.Wait(ctx)
//
// Declare it at package level: grainc then lists it in the generated functions Shared and Grains. The name has up to 64 letters,
// digits, hyphens and underscores, and is unique in the cluster. T must be a type that grainc can encode, and its encoding has at
// most 256 KiB.
//
// Each run is a grain of the kind "saga:NAME", whose transactional state is the run's position and data. Runs are not isolated:
// others see what a step has done before it is compensated. wasmc, which builds programs for browsers, leaves the functions of
// the steps out of those programs.
//
// Costs:
//
//   - Each step is one transaction, and so is each failed attempt. Starting and waking a run cost transactions too: a run of
//     three Steps has four entries in the ledger by its end. Wait costs one read.
//   - With several ledgers, a run and its reminder are in the same ledger. A step that changes a grain in another ledger spans
//     both.
//   - Runs and their indexes are on disk. A run that has finished or waits for a limit leaves memory immediately. A run that sleeps
//     or awaits a signal does so when its grain is idle.
//   - On each silo, 36,864 runs of a saga can be inside a step, and 4,096 can begin a slow step every five seconds. Further runs
//     wait. Cancel has separate capacity to end a call in progress.
//   - A run that gets a signal, Resume or Cancel during a [Call] costs one transaction per minute until the call returns, and
//     more in the first minute. If its silo stops meanwhile, the run continues up to a minute later.
func Saga[T any](name string, steps ...StepOf[T]) SagaOf[T] {
	return SagaOf[T]{sagaDeclaration{name: name, version: 1, steps: eraseStepTypes(steps), keep: 24 * time.Hour}}
}

// Keep sets how long a finished run is kept: 24 hours by default. Then it is deleted, and its id can start a new run.
func (s SagaOf[T]) Keep(d time.Duration) SagaOf[T] {
	s.keep = d
	return s
}

// Timeout fails a run with [ErrTimeout] if it has not completed within d. After that time, no step begins and no [StepOf.Else]
// applies. The timeout no longer applies from the run's pivot on, and does not apply to compensations.
func (s SagaOf[T]) Timeout(d time.Duration) SagaOf[T] {
	s.timeout = d
	return s
}

// Version numbers the list of steps, 1 by default. Raise it when you add, remove or reorder steps, and declare with
// [SagaOf.Finishes] or [SagaOf.Moves] what happens to the unfinished runs. A build leaves runs of other versions untouched, and
// reports them as stuck. If you rename the function of a step, use [StepOf.Named] instead.
//
// A run starts with the version of the silo that hosts its grain. If the grain of a new run moves to an old silo during a rolling
// upgrade, it waits there, untouched, until a new silo hosts it.
//
// The code inside a step, and the options of steps and of the saga, may change without a new version. A run uses the options of
// its silo's build, even during a rolling upgrade:
//
//   - It adopts a changed Timeout or After when it next wakes, and the time that it has already waited still counts. A run that
//     only waits for a signal does not wake: use [Run.Resume].
//   - It adopts a longer Keep, but never a shorter one.
//   - If it finishes with the steps of an earlier version, it keeps its previous saga Timeout.
//   - If it has begun a [Call], it ignores a Pivot that is added to or removed from that step, and a compensation that is added.
//   - If a compensation that it may need is removed, it is stuck until the compensation is restored.
//   - If a silo of release 0.3 has stored it, it keeps the stored times of its current step.
func (s SagaOf[T]) Version(n uint32) SagaOf[T] {
	s.version = n
	return s
}

// Finishes makes the runs of an earlier version finish with that version's steps.
func (s SagaOf[T]) Finishes(version uint32, steps ...StepOf[T]) SagaOf[T] {
	s.earlier = append(slices.Clip(s.earlier), finishesDeclaration{version, eraseStepTypes(steps)})
	return s
}

// Moves migrates the runs of an earlier version to the current steps. A run is migrated when it next wakes: convert, which may be
// nil, changes its data. The run then executes, in order, each current step that it has not executed yet. Steps are matched by
// name. The time that the run has slept before a step, or waited for its signal, counts when the run comes back to that step.
//
// A run that is inside a loop stays in it. If the loop now ends with a step that the run has executed in this round, the run
// evaluates that step's BackTo as soon as it has executed the steps before it. A run that has left a loop evaluates BackTo again
// only if the loop now ends with a step that it has not executed. Release 0.5 does not record which loops a run is inside. For a
// run that was last stored by that release, the loops are inferred from the rounds, which can be wrong if the run's step was
// removed or is no longer in the loop. If you also declare Finishes, the loops are determined exactly from the old steps.
//
// A run cannot be migrated while the current version lacks a [Call] that the run has begun, a compensation that it may need, or
// the pivot that it has executed. Declare Finishes too for such runs.
//
// A run also executes a step that now precedes its position. Release 0.3 did not store which step was the pivot. So runs of that
// release that are past the pivot can be migrated only if the current version has every step that they have executed.
func (s SagaOf[T]) Moves(version uint32, convert func(*T) error) SagaOf[T] {
	s.migrations = append(slices.Clip(s.migrations), movesDeclaration{version, eraseDataType(convert)})
	return s
}

// Action is the function of a step, or its compensation. It calls grains through c. Its changes to data are kept if it returns
// nil. [TryOf] tells it which run it serves. A panic counts as a failed attempt.
type Action[T any] = func(ctx context.Context, c grains.Caller, data *T) error

// StepOf is a step of a [SagaOf] T. [Step], [Call], [Await] and [Children] create one. Its name is that of its function, its
// signal or its child saga.
type StepOf[T any] struct{ stepDeclaration }

// stepDeclaration is the type-erased form of a StepOf: its functions take the data as any.
type stepDeclaration struct {
	stepConfig
	function any // the Action that gives the step its name
	do, undo dataAction
	// bindReceiver returns the function of an Await, bound to codec. It returns false if codec is not for the type of the signal.
	bindReceiver func(codec any) (dataAction, bool)
	condition    func(data any) bool      // from If; may be nil
	startTime    func(data any) time.Time // from At; may be nil

	// These fields are set by the options in saga_options.go, and may be nil.
	fallback     func(data any, cause error)
	shouldRepeat func(data any) bool
	limitKey     func(data any) string
	children     *childrenDeclaration
}

// dataAction is an Action that takes the data as any. Only the function of an Await reads signal, the encoded value of its
// signal.
type dataAction func(ctx context.Context, c grains.Caller, data any, signal []byte) error

//go:noinline
func eraseActionType[T any](f Action[T]) dataAction {
	if f == nil {
		return nil
	}
	return func(ctx context.Context, c grains.Caller, data any, _ []byte) error { return f(ctx, c, data.(*T)) }
}

// stepConfig holds the settings of a step, without its functions.
type stepConfig struct {
	typ                        stepType
	name                       string
	maxAttempts                int // 0 means no limit
	retryDelay, timeout, after time.Duration
	isPivot                    bool
	hasRetry                   bool // Retry was declared

	hasElse, pausesOnFailure bool
	backTo                   string // the name of the first step of the loop that this step ends
	hasLimit                 bool   // a limit or LimitBy was declared
	hasRate, hasConcurrency  bool
	rate, concurrency        int
	period                   time.Duration
	childSaga                string // the name of the saga of Children
	maxChildren              int
}

// stepType identifies a step as a Step, a Call, an Await or Children. Records store these strings as part of labels.
type stepType string

const (
	atomicStep   stepType = "step"
	callStep     stepType = "call"
	awaitStep    stepType = "await"
	childrenStep stepType = "children"
)

// mayActBeforeSuccess reports whether a step of this type may have effects as soon as it begins, and not only when it succeeds.
func (s stepType) mayActBeforeSuccess() bool { return s == callStep || s == childrenStep }

// Step declares a step that runs as a transaction. It commits together with the run's position, so it takes effect exactly once.
// So does its compensation undo, which may be nil. The rules of [Atomic] hold for both.
//
// An error from do fails the run, unless the step has a [StepOf.Retry]. An attempt that exceeds its [StepOf.Timeout] counts for
// Retry too. Without Retry, the run fails if the fifth attempt times out. If do could not reach a grain, or panicked, it is
// retried without limit.
//
// An attempt in which do returns context.DeadlineExceeded or context.Canceled from a context of its own counts as a timeout. Five
// attempts are allowed because a lost message may be the cause. Changes that the cluster refuses, as too large or not authorized,
// are retried without limit, and the run is listed as stuck.
//
// A Step holds the run's turn until it ends. Status and Cancel wait for it until their deadline, and Wait keeps waiting. Like any
// call, a call from the run's own silo that has already begun must reacquire the turn before it returns. A Step can start a run
// of another saga as part of its transaction.
func Step[T any](do, undo Action[T]) StepOf[T] {
	return newStep(stepConfig{typ: atomicStep, maxAttempts: 1, retryDelay: time.Second, timeout: 30 * time.Second}, do, undo)
}

//go:noinline
func newStep[T any](config stepConfig, do, undo Action[T]) StepOf[T] {
	return StepOf[T]{stepDeclaration{stepConfig: config, function: do, do: eraseActionType(do), undo: eraseActionType(undo)}}
}

// Call declares a step that acts outside of the cluster. It is executed at least once, and [grains.CallKey] is the same in each
// attempt: pass that on as the idempotency key. It is retried until it returns nil or a [Final] error, or as [StepOf.Retry]
// specifies.
//
// Its compensation undo may be nil. The compensation runs for every call that was begun, even one that has failed, because a
// response may have been lost. So it must succeed if there is nothing to undo. A request from do may also arrive after the
// request from undo, and the other system must then refuse it: [Try.Key] gives undo the key of do.
//
// Every failed attempt counts for Retry, including a panic or a grain that cannot be reached. A Call may take days, if its
// Timeout allows that. Its run answers Status and Cancel meanwhile.
func Call[T any](do, undo Action[T]) StepOf[T] {
	return newStep(stepConfig{typ: callStep, retryDelay: time.Second, timeout: 30 * time.Second}, do, undo)
}

// Await declares a step that waits until the run has been sent a signal, without limit or until its [StepOf.Timeout]. Then it
// acts as a [Step] whose function gets the signal's value. A signal that arrives early is kept.
func Await[T, V any](signal SignalOf[V], do func(ctx context.Context, c grains.Caller, data *T, value V) error, undo Action[T]) StepOf[T] {
	s := newStep(stepConfig{typ: awaitStep, name: signal.name, maxAttempts: 1, retryDelay: time.Second}, nil, undo)
	if do == nil {
		return s
	}

	s.bindReceiver = func(declared any) (dataAction, bool) {
		codec, ok := declared.(wire.Codec[V])
		return func(ctx context.Context, c grains.Caller, data any, payload []byte) error {
			value, err := codec.Decode(payload)
			if err != nil {
				return &wire.DecodeFailure{Err: wire.At("signal "+signal.name, err)}
			}
			return do(ctx, c, data.(*T), value)
		}, ok
	}

	return s
}

// Named gives a [Step] or a [Call] a name other than that of its function. A function literal requires one. So does a function
// that you rename while runs are in progress.
func (s StepOf[T]) Named(name string) StepOf[T] {
	s.name = name
	return s
}

// Retry sets the maximum number of attempts of a failing step; 0 means no limit. delay is the time between the first
// two attempts, one second by default. The delay doubles after each attempt, up to five minutes. A compensation uses the same
// backoff, and has no limit.
func (s StepOf[T]) Retry(attempts int, delay time.Duration) StepOf[T] {
	s.maxAttempts, s.retryDelay, s.hasRetry = attempts, delay, true
	return s
}

// Timeout bounds each attempt of a [Step] or a [Call] and of its compensation: 30 seconds by default. For an [Await] it bounds
// the wait, after which the run fails with [ErrTimeout]. For [Children] it bounds each transaction that starts and collects
// children, and not the children: to bound those, give their saga or the parent's saga a [SagaOf.Timeout].
func (s StepOf[T]) Timeout(d time.Duration) StepOf[T] {
	s.timeout = d
	return s
}

// After makes the run sleep for d before the step. A run that sleeps needs no activation.
func (s StepOf[T]) After(d time.Duration) StepOf[T] {
	s.after = d
	return s
}

// At makes the run sleep before the step, until the time that f returns for its data.
func (s StepOf[T]) At(f func(*T) time.Time) StepOf[T] {
	s.startTime = eraseDataType(f)
	return s
}

// If skips the step, and its compensation, unless f returns true when the run reaches the step.
func (s StepOf[T]) If(f func(*T) bool) StepOf[T] {
	s.condition = eraseDataType(f)
	return s
}

// Pivot marks the point of no return. Once the step has succeeded, the run is never compensated: later steps are retried, and
// signals are awaited, without limit, unless they have [StepOf.Else] or [StepOf.PauseOnFailure]. From then on Cancel is refused;
// if the step is a [Call], from when it begins.
//
// Use it for a Call that cannot be undone. If such a Call has a compensation and runs out of attempts, it is compensated. Without
// a compensation it ignores the limit of Retry, and is retried until it succeeds or returns a [Final] error.
func (s StepOf[T]) Pivot() StepOf[T] {
	s.isPivot = true
	return s
}

// Final marks the error of a step as final: the step is not retried, and the run fails. Final(nil) is nil. The step's own
// function must mark it, because the mark is lost when a grain returns the error.
func Final(err error) error {
	if err == nil {
		return nil
	}
	return finalError{err}
}

type finalError struct{ error }

func (f finalError) Unwrap() error { return f.error }

// Try describes one attempt of a step, or of its compensation.
type Try struct {
	// Saga, Run and Step are the saga's name, the run's id and the step's name.
	Saga, Run, Step string
	// Key is the step's [grains.CallKey]. A compensation has a CallKey of its own, and finds the step's key here.
	Key string
	// Failed counts the attempts before this one that are known to have failed.
	Failed int
	// Round counts the rounds of a step inside a loop, from 1. It is 0 for other steps.
	Round int
}

// TryOf returns the attempt for which an [Action] runs. Give it the context of the action, or of any grain that the action calls,
// on any silo. The result is zero elsewhere, also in the durable calls and subscribers that the action starts.
func TryOf(ctx context.Context) Try { return Try(wire.WorkOf(ctx).Step) }

// SignalOf is a message with a value of type V that runs can [Await].
type SignalOf[V any] struct {
	name  string
	round int // from InRound
}

// Signal declares a signal. Declare it at package level, in the package of the saga. The same naming rules apply as for sagas,
// and V must be a type that grainc can encode.
func Signal[V any](name string) SignalOf[V] { return SignalOf[V]{name: name} }
