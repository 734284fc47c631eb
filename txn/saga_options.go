package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the declarations that take a saga beyond a straight list of steps: fallbacks, pauses, loops, child runs and
// limits. Like those of saga.go, they only hold values.

// Else makes the run continue with the next step where this step would otherwise fail the run: after a [Final] error, after its
// last attempt, or when the Timeout of an [Await] has passed. f records the failure in the data. It gets the step's last error,
// or [ErrTimeout].
//
// Else also works after a pivot, but not on the pivot itself. It does not apply to Cancel or to the saga's Timeout. A [Call] that
// has failed is still compensated if the run fails later. A signal that comes after its Await was passed gets [ErrTooLate]. If f
// panics, the run pauses as with [StepOf.PauseOnFailure].
//
//go:noinline
func (s StepOf[T]) Else(f func(data *T, cause error)) StepOf[T] {
	s.fallback, s.hasElse = nil, true
	if f != nil {
		s.fallback = func(data any, cause error) { f(data.(*T), cause) }
	}
	return s
}

// PauseOnFailure makes the run pause where [StepOf.Else] would apply. It is then listed as stuck, and needs no memory. Correct it
// with [Run.Repair] or [SignalOf.Repair], and call [Run.Resume]: the step gets all its attempts again, with the same idempotency
// key. Cancel and the saga's Timeout still apply.
func (s StepOf[T]) PauseOnFailure() StepOf[T] {
	s.pausesOnFailure = true
	return s
}

// BackTo creates a loop. After this step was executed or skipped, the run goes back to the named step if repeat returns true. The
// named step must be this step or an earlier one. A run needs the same storage after any number of rounds.
//
// In each round the steps of the loop have new idempotency keys, and await new signals: see [SignalOf.InRound]. A round from which
// the run has gone back is final, and is never compensated. A loop cannot contain a pivot, and needs a step without [StepOf.If].
// Loops may be nested. Each step counts its own rounds from 1 for the whole run.
//
// Loops are a part of the saga's [SagaOf.Version].
func (s StepOf[T]) BackTo(step string, repeat func(*T) bool) StepOf[T] {
	s.backTo, s.shouldRepeat = step, eraseDataType(repeat)
	return s
}

// Later is the result of a step, or of a compensation, that is not finished yet. Its changes to the data are kept, and a [Step]
// commits. The run sleeps until t or until [Run.Resume], and then calls the function again with the same idempotency key. That
// does not count as a failed attempt, and resets the count of failed attempts. A Step that has returned Later is compensated if
// the run fails.
func Later(t time.Time) error { return laterError{t} }

type laterError struct{ at time.Time }

func (e laterError) Error() string { return "the step continues at " + e.at.Format(time.RFC3339) }

// laterOf returns the time of a [Later], which may be wrapped.
func laterOf(err error) (at time.Time, ok bool) {
	e, ok := errors.AsType[laterError](err)
	return e.at, ok
}

// RateLimit spaces the attempts of a [Call] evenly, so that the whole cluster starts n of them in each period. Retries and
// compensations count too. Runs wait in a queue on disk, in order. The limit belongs to this step of this saga.
//
// An attempt starts up to 200 milliseconds after its scheduled time, or a tenth of the spacing if that is more. So a period can
// contain that many more starts: six at five per second. Differences between the clocks of silos add to that.
func (s StepOf[T]) RateLimit(n int, period time.Duration) StepOf[T] {
	s.rate, s.period, s.hasRate, s.hasLimit = n, period, true, true
	return s
}

// ConcurrencyLimit lets at most n runs in the whole cluster attempt a [Call] or its compensation at once. n is at most 1,000.
// An attempt counts until its function returns, or its context has ended for a second.
//
// The permit, which allows a run one attempt, can be lost with a message or a silo, even if its run then ends. While other runs
// wait for the permit, the run that holds it is queried every 20 seconds, and the permit is released a second after the run has
// denied using it. A run that cannot be reached keeps the permit until the step's Timeout has passed, which raises a health
// warning after five minutes. That includes permits from silos of release 0.5.
func (s StepOf[T]) ConcurrencyLimit(n int) StepOf[T] {
	s.concurrency, s.hasConcurrency, s.hasLimit = n, true, true
	return s
}

// LimitBy gives each key its own [StepOf.RateLimit] and [StepOf.ConcurrencyLimit], and its own queue. Only a hash of the key is
// stored.
func (s StepOf[T]) LimitBy(key func(*T) string) StepOf[T] {
	s.limitKey, s.hasLimit = eraseDataType(key), true
	return s
}

// maxConcurrency bounds the children of a step that run at once, and a concurrency limit. Each is an entry in a record.
const maxConcurrency = 1000

// childrenDeclaration holds the arguments of Children. Its functions take the wire.Codec of the child's data.
type childrenDeclaration struct {
	next  func(data any, i int, codec any) (child []byte, ok bool, err error)
	ended func(data any, i int, codec any, child []byte, failure error) error
}

// Children declares a step that starts runs of another saga, up to atOnce at a time, and sleeps until they have finished.
// atOnce is at most 1,000. The step has the name of that saga. It takes no Else, PauseOnFailure, Pivot or limit.
//
// Whenever fewer than atOnce children are running, next is called for the data of the child with the number i, from 0 on.
// ended is called for each child that has finished, with the results of its [Run.Wait], and may be nil. The step ends when next
// returns false and no child is running. A child that fails does not fail the step. Both functions may change the data, which
// takes effect exactly once. They may run several times to achieve that, so they must have no other side effects.
//
// If the run fails or is cancelled during the step, it cancels the children that are running, and waits for them before it
// compensates earlier steps. Children that have completed are not compensated. The children of an abandoned run continue.
//
// If ended leaves too much data, or next returns too much, the run fails with [ErrRunLimit]. If either panics, it is retried.
// While the run compensates, ended is still called. But if it then panics or leaves too much data, that result is dropped. If the
// data cannot be decoded, the run waits for a build that can decode it. If the silos no longer have the children's saga, the
// compensation is stuck for a day, and then continues without the children. A compensation that is already waiting notices this
// only after [Run.Resume]. [Status.Cause] lists the numbers of the children whose results are missing. Compensations may exceed
// the limit on data by 64 KiB. On a silo of release 0.5, such a run is stuck until the upgrade.
//
// The id of a child is that of its parent, a slash, i and a hash. A long id of the parent is truncated to fit. The id and the
// child's idempotency keys are derived from the parent's key and from i. So a child that is started again after a restore has the
// same ones, unless a silo of release 0.5 has started it either time. Make next return the same child for the same i, in whatever
// order children finish. Children get the context values of the parent, and are kept for their own saga's retention period
// ([SagaOf.Keep]). Use [Ref] for a saga that is its own child.
func Children[T, C any](child SagaOf[C], atOnce int, next func(data *T, i int) (C, bool), ended func(data *T, i int, child C, err error)) StepOf[T] {
	s := newStep[T](stepConfig{
		typ:         childrenStep,
		name:        child.name,
		childSaga:   child.name,
		maxChildren: atOnce,
		maxAttempts: 1,
		retryDelay:  time.Second,
		timeout:     30 * time.Second,
	}, nil, nil)

	if next == nil {
		return s
	}

	s.children = &childrenDeclaration{
		next: func(data any, i int, declared any) ([]byte, bool, error) {
			codec, ok := declared.(wire.Codec[C])
			if !ok {
				return nil, false, dataTypeMismatchError(s.childSaga)
			}
			if value, more := next(data.(*T), i); more {
				return codec.Append(nil, value), true, nil
			}

			return nil, false, nil
		},
		ended: func(data any, i int, declared any, encoded []byte, failure error) (err error) {
			codec, ok := declared.(wire.Codec[C])
			if !ok {
				return dataTypeMismatchError(s.childSaga)
			}

			var value C
			if failure != ErrNoRun {
				value, err = codec.Decode(encoded)
			}

			if err != nil {
				return &wire.DecodeFailure{Err: wire.At("the data of the child", err)}
			}

			if ended != nil {
				ended(data.(*T), i, value, failure)
			}

			return nil
		},
	}

	return s
}

func dataTypeMismatchError(saga string) error {
	return fmt.Errorf("saga %s has data of another type at this node: %w", saga, wire.ErrIncompatible)
}

// Ref refers to the saga with that name, and declares nothing. Use it where the saga's own variable would be an initialization
// cycle: in a step that starts or signals a run of its own saga or of its parent, and in [Children].
func Ref[T any](name string) SagaOf[T] { return SagaOf[T]{sagaDeclaration{name: name}} }

// InRound returns the signal for one round of a loop. An [Await] inside a loop accepts only such signals, so a signal that is
// repeated never counts for the next round. Take the number from [SignalOf.Round] in the step that asks for the signal, or from
// [Status.Round] while the run awaits it.
//
// A round begins as soon as the run loops back. Signals for it are accepted from then on, even while its first step sleeps.
func (s SignalOf[V]) InRound(round int) SignalOf[V] {
	s.round = round
	return s
}

// Round returns the round for which the run of an [Action] accepts the signal. Give it the context of that action, or of a grain
// that the action calls. In a saga that does not await the signal, such as a child of the one that does, the result means
// nothing: pass the round to that run in its data.
func (s SignalOf[V]) Round(ctx context.Context) int { return signalRound(ctx, s.name) }

// Dependency returns a value that the steps of a saga need, such as an HTTP client. Give it the context of an [Action], or of a
// grain that the action calls, which gets the value of its own silo. grainc adds a parameter to the function Grains for each type
// with which the saga's package calls Dependency. If the silo has no value of the type, Dependency panics, which counts as a
// failed attempt.
func Dependency[D any](ctx context.Context) D {
	var key *D
	value, _ := dependencyOf(ctx, key).(D) // A nil interface value has no type.
	return value
}
