package txn

// Nothing in the files saga*.go may run when a program starts: the linker drops all of it from programs without a saga.

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has what an application declares a saga with. A declaration only holds values: saga_program.go checks and
// compiles it when generated code asks for the saga's kind. The generic types are thin shells around types that take the
// data as any, so that little code is compiled for each type of data.

// SagaOf is a saga whose runs have data of type T. [Saga] declares one. Its methods may be called from any goroutine.
type SagaOf[T any] struct{ sagaDeclaration }

// sagaDeclaration is a SagaOf whose functions take the data as any, which is a *T. So all that works on it is compiled once.
type sagaDeclaration struct {
	name          string
	version       uint32
	steps         []stepDeclaration
	earlier       []earlierSteps
	moves         []earlierData
	keep, timeout time.Duration
}

// earlierSteps is one call of Finishes.
type earlierSteps struct {
	version uint32
	steps   []stepDeclaration
}

// earlierData is one call of Moves.
type earlierData struct {
	version uint32
	convert func(data any) error
}

//go:noinline
func declarations[T any](steps []StepOf[T]) []stepDeclaration {
	all := make([]stepDeclaration, len(steps))
	for i, s := range steps {
		all[i] = s.stepDeclaration
	}
	return all
}

// onData returns f as a function of any data, and nil for nil.
//
//go:noinline
func onData[T, R any](f func(*T) R) func(any) R {
	if f == nil {
		return nil
	}
	return func(data any) R { return f(data.(*T)) }
}

// Saga declares steps that are made one after the other, whatever happens to the silos. If a step fails, the steps before
// it are compensated, in reverse order.
//
//	var Buy = txn.Saga("buy", txn.Step(reserve, release), txn.Call(pay, refund), txn.Step(ship, nil))
//
//	run := Buy.At(c, "order-17")
//	err := run.Start(ctx, Order{Wine: "rioja"})
//	order, err := run.Wait(ctx)
//
// Declare it at package level: grainc then lists it in Shared and Grains. The name has up to 64 letters, digits, hyphens and
// underscores, and is unique in the cluster. T must be a type that grainc can encode, and its encoding has at most 256 KiB.
//
// Each run is a grain of the kind "saga:NAME", whose transactional state is the run's position and data. Runs are not
// isolated: others see what a step has done before it is compensated. wasmc leaves the functions of the steps out of pages.
//
// Costs:
//
//   - Each step is one atomic block, and so is each failed try. Starting and waking cost blocks too: a run of three
//     Steps has four entries in the ledger by its end. Wait costs one read.
//   - With several ledgers, a run and its reminder are in one. A step that changes a grain in another ledger spans
//     both.
//   - Runs and their lists are on disk. A run that has finished or waits for a limit leaves memory at once. One that sleeps or
//     awaits a signal does so when its grain is idle.
//   - On each silo, 36,864 runs of a saga can be inside a step, and 4,096 can begin a slow step every five seconds.
//     Further runs wait. Cancel has room of its own to end a call under way.
//   - A run that gets a signal, Resume or Cancel during a [Call] costs a block each minute until the call returns, and
//     more in the first minute. If its silo ends meanwhile, the run goes on up to a minute later.
func Saga[T any](name string, steps ...StepOf[T]) SagaOf[T] {
	return SagaOf[T]{sagaDeclaration{name: name, version: 1, steps: declarations(steps), keep: 24 * time.Hour}}
}

// Keep says how long a finished run is kept: 24 hours by default. Then it is deleted, and its id can start a new run.
func (s SagaOf[T]) Keep(d time.Duration) SagaOf[T] {
	s.keep = d
	return s
}

// Timeout fails a run with [ErrTimeout] if it has not completed within d. After that time, no step begins and no [StepOf.Else]
// applies. The limit ends at the run's pivot, and compensations have none.
func (s SagaOf[T]) Timeout(d time.Duration) SagaOf[T] {
	s.timeout = d
	return s
}

// Version numbers the list of steps, 1 by default. Raise it when you add, remove or reorder steps, and say with
// [SagaOf.Finishes] or [SagaOf.Moves] what becomes of the unfinished runs. A build leaves runs of other versions untouched,
// and reports them as stuck. If you rename the function of a step, use [StepOf.Named] instead.
//
// A run starts with the version of the silo that has its grain. If a new run comes to an old silo during a rolling
// upgrade, it waits there, untouched, until a new silo has it.
//
// The code inside a step, and the options of steps and of the saga, may change without a new version. A run has the
// options of its silo, also during a rolling upgrade:
//
//   - It takes a changed Timeout or After when it next wakes, and keeps what it has waited. A run that only waits for a
//     signal does not wake: use [Run.Resume].
//   - It takes a longer Keep, and never a shorter one.
//   - If it finishes by an earlier version, it keeps the saga's Timeout that it had.
//   - If it has begun a [Call], it ignores a Pivot that is added or removed there, and a compensation that is added.
//   - If a compensation that it may need is removed, it is stuck until that is restored.
//   - If a silo of release 0.3 has stored it, it keeps the times of its present step.
func (s SagaOf[T]) Version(n uint32) SagaOf[T] {
	s.version = n
	return s
}

// Finishes has the runs of an earlier version finish with that version's steps.
func (s SagaOf[T]) Finishes(version uint32, steps ...StepOf[T]) SagaOf[T] {
	s.earlier = append(slices.Clip(s.earlier), earlierSteps{version, declarations(steps)})
	return s
}

// Moves has the runs of an earlier version go on with the present steps. A run moves when it next wakes: convert, which may be
// nil, changes its data. The run then makes each present step that it has not made, in their order. Steps are matched by name.
// What the run has slept before a step, or waited for its signal, counts when the run comes back to that step.
//
// A run that is inside a loop stays in it. If the loop now ends with a step that the run has made in this round, the run asks that
// step's BackTo as soon as it has made the steps before it. A run that has left a loop asks again only if the loop now ends with
// a step that it has not made. Release 0.5 does not record which loops a run is inside. For a run that it has stored last, that
// is guessed from the rounds, which can be wrong if the run's step is gone or no longer in the loop. Declare Finishes too, and
// the old steps tell exactly.
//
// A run cannot move while the present version lacks a [Call] that the run has begun, a compensation that it may need, or the pivot
// that it has made. Declare Finishes too for such runs.
//
// A run also makes a step that now stands before its position. Release 0.3 did not store which step was the
// pivot. So its runs that are past the pivot can move only if the present version has every step that they have made.
func (s SagaOf[T]) Moves(version uint32, convert func(*T) error) SagaOf[T] {
	s.moves = append(slices.Clip(s.moves), earlierData{version, onData(convert)})
	return s
}

// Action is the function of a step, or its compensation. It calls grains through c. What it changes in data is kept if it
// returns nil. [TryOf] tells it which run it serves. A panic is a failed try.
type Action[T any] = func(ctx context.Context, c grains.Caller, data *T) error

// StepOf is a step of a [SagaOf] T. [Step], [Call], [Await] and [Children] make one. Its name is that of its function, its
// signal or its child saga.
type StepOf[T any] struct{ stepDeclaration }

// stepDeclaration is a StepOf whose functions take the data as any.
type stepDeclaration struct {
	stepRules
	function any // the Action that gives the step its name
	do, undo dataAction
	// receive returns the function of an Await, bound to codec. It returns false if codec is not for the type of the signal.
	receive func(codec any) (dataAction, bool)
	when    func(data any) bool      // from If; may be nil
	at      func(data any) time.Time // from At; may be nil

	// These are from saga_options.go, and may be nil.
	otherwise func(data any, cause error)
	again     func(data any) bool
	limitKey  func(data any) string
	children  *childrenDeclaration
}

// dataAction is an Action that takes the data as any. Only the function of an Await reads signal, the encoded value of its
// signal.
type dataAction func(ctx context.Context, c grains.Caller, data any, signal []byte) error

//go:noinline
func actionOf[T any](f Action[T]) dataAction {
	if f == nil {
		return nil
	}
	return func(ctx context.Context, c grains.Caller, data any, _ []byte) error { return f(ctx, c, data.(*T)) }
}

// stepRules is a step without its functions.
type stepRules struct {
	sort                  stepSort
	name                  string
	tries                 int // 0: no limit
	pause, timeout, after time.Duration
	pivot                 bool
	retries               bool // Retry was declared

	hasElse, pauses         bool
	backTo                  string // the name of the first step of the loop that this step ends
	limited                 bool   // a limit or LimitBy was declared
	hasRate, hasConcurrency bool
	rate, concurrency       int
	period                  time.Duration
	child                   string // the name of the saga of Children
	atOnce                  int
}

// stepSort says whether a step is a Step, a Call, an Await or Children. Records store these texts, as a part of labels.
type stepSort string

const (
	blockStep    stepSort = "step"
	callStep     stepSort = "call"
	awaitStep    stepSort = "await"
	childrenStep stepSort = "children"
)

// actsAtOnce says that a step of this sort may have effects from when it begins, and not only when it succeeds.
func (s stepSort) actsAtOnce() bool { return s == callStep || s == childrenStep }

// Step is a step that is an atomic block. It commits together with the run's position, so it takes effect exactly once. So
// does its compensation undo, which may be nil. The rules of [Atomic] hold for both.
//
// An error of do fails the run, unless the step has a [StepOf.Retry]. A try that outlasts its [StepOf.Timeout] counts
// for Retry too. Without Retry the run fails if the fifth try does that. If do could not reach a grain, or panicked, it is tried
// again without limit.
//
// A try in which do returns context.DeadlineExceeded or context.Canceled of a context of its own counts like one that
// has timed out. There are five because a lost message may be the cause. Changes that the cluster refuses, as too large
// or not authorized, are tried without limit, and the run is listed as stuck.
//
// A Step keeps the run's turn until it ends. Status and Cancel wait for it until their deadline, and Wait goes on
// waiting. Like any call, one from the run's own silo that has begun must get the turn back before it returns.
// A Step can start a run of another saga as a part of its block.
func Step[T any](do, undo Action[T]) StepOf[T] {
	return newStep(stepRules{sort: blockStep, tries: 1, pause: time.Second, timeout: 30 * time.Second}, do, undo)
}

//go:noinline
func newStep[T any](rules stepRules, do, undo Action[T]) StepOf[T] {
	return StepOf[T]{stepDeclaration{stepRules: rules, function: do, do: actionOf(do), undo: actionOf(undo)}}
}

// Call is a step that acts outside of the cluster. It is made at least once, and [grains.CallKey] is the same in each try:
// pass that on as the idempotency key. It is tried until it returns nil or a [Final] error, or as [StepOf.Retry] says.
//
// Its compensation undo may be nil. It runs for every call that was begun, also for one that has failed, because an answer may
// have been lost. So it must succeed if there is nothing to undo. A request of do may also arrive after that of undo, and the
// other system must then refuse it: [Try.Key] tells undo the key of do.
//
// Every failed try counts for Retry, also a panic or a grain that cannot be reached. A Call may take days, if its
// Timeout allows that. Its run answers Status and Cancel meanwhile.
func Call[T any](do, undo Action[T]) StepOf[T] {
	return newStep(stepRules{sort: callStep, pause: time.Second, timeout: 30 * time.Second}, do, undo)
}

// Await is a step that waits until the run has been sent a signal, without limit or as [StepOf.Timeout] says. Then it is
// a [Step] whose function gets the signal's value. A signal that comes early is kept.
func Await[T, V any](signal SignalOf[V], do func(ctx context.Context, c grains.Caller, data *T, value V) error, undo Action[T]) StepOf[T] {
	s := newStep(stepRules{sort: awaitStep, name: signal.name, tries: 1, pause: time.Second}, nil, undo)
	if do == nil {
		return s
	}

	s.receive = func(declared any) (dataAction, bool) {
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

// Named gives a [Step] or a [Call] another name than that of its function. A function literal requires one. So does a
// function that you rename while runs are under way.
func (s StepOf[T]) Named(name string) StepOf[T] {
	s.name = name
	return s
}

// Retry has the step tried up to that many times while it fails; 0 means without limit. The pause is between the first two
// tries, a second by default. It doubles up to five minutes. A compensation has the same pauses, and no limit.
func (s StepOf[T]) Retry(tries int, pause time.Duration) StepOf[T] {
	s.tries, s.pause, s.retries = tries, pause, true
	return s
}

// Timeout bounds each try of a [Step] or a [Call] and of its compensation: 30 seconds by default. For an [Await] it bounds
// the wait, after which the run fails with [ErrTimeout]. For [Children] it bounds each transaction that starts and collects children,
// and not the children: give their saga or their parent's a [SagaOf.Timeout].
func (s StepOf[T]) Timeout(d time.Duration) StepOf[T] {
	s.timeout = d
	return s
}

// After has the run sleep for d before the step. A run that sleeps needs no activation.
func (s StepOf[T]) After(d time.Duration) StepOf[T] {
	s.after = d
	return s
}

// At has the run sleep before the step, until the time that f finds in its data.
func (s StepOf[T]) At(f func(*T) time.Time) StepOf[T] {
	s.at = onData(f)
	return s
}

// If leaves the step out, and its compensation, unless f returns true when the run comes to it.
func (s StepOf[T]) If(f func(*T) bool) StepOf[T] {
	s.when = onData(f)
	return s
}

// Pivot marks the point of no return. Once the step has succeeded, the run is never compensated: later steps are tried, and
// signals are awaited, without limit, unless they have [StepOf.Else] or [StepOf.PauseOnFailure]. From then on Cancel is
// refused; if the step is a [Call], from when it begins.
//
// Mark a Call that cannot be undone. If such a Call has a compensation and runs out of tries, it is compensated.
// Without one it ignores the limit of Retry, and is tried until it succeeds or returns a [Final] error.
func (s StepOf[T]) Pivot() StepOf[T] {
	s.pivot = true
	return s
}

// Final marks the error of a step as final: the step is not tried again, and the run fails. Final(nil) is nil. The step's own
// function must mark it, because the mark does not travel with the error of a grain.
func Final(err error) error {
	if err == nil {
		return nil
	}
	return finalError{err}
}

type finalError struct{ error }

func (f finalError) Unwrap() error { return f.error }

// Try describes one try of a step, or of its compensation.
type Try struct {
	// Saga, Run and Step are the saga's name, the run's id and the step's name.
	Saga, Run, Step string
	// Key is the step's [grains.CallKey]. The compensation finds it here, and has a CallKey of its own.
	Key string
	// Failed counts the tries before this one that are known to have failed.
	Failed int
	// Round counts the rounds of a step inside a loop, from 1. It is 0 for other steps.
	Round int
}

// TryOf returns the attempt for which an [Action] runs. Give it the context of the action, or of any grain that the action calls,
// on any silo. It is zero elsewhere, also in the durable calls and subscribers that the action starts.
func TryOf(ctx context.Context) Try { return Try(wire.WorkOf(ctx).Step) }

// SignalOf is a message with a value of type V that runs can [Await].
type SignalOf[V any] struct {
	name  string
	round int // from InRound
}

// Signal declares a signal. Declare it at package level, in the package of the saga. Names are as those of sagas, and V must be
// a type that grainc can encode.
func Signal[V any](name string) SignalOf[V] { return SignalOf[V]{name: name} }
