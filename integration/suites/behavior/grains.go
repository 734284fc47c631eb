package behavior

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

var (
	// ErrDeclined is an error that steps return.
	ErrDeclined = errors.New("declined")
	// ErrClosed is another error that steps return.
	ErrClosed = errors.New("closed")
)

// ShortfallError is an error with a field.
type ShortfallError struct{ Cents int }

func (e *ShortfallError) Error() string { return fmt.Sprintf("%d cents are missing", e.Cents) }

// Listener is the observer of an [Actor].
type Listener interface {
	grains.Observer
	Hear(ctx context.Context, number int)
}

// Parcel is an argument with references and mutable parts.
type Parcel struct {
	Sender     Actor
	Recipients []Actor
	Weights    []int
}

// Actor runs the steps of a [Script].
type Actor interface {
	grains.Keyed[string]
	Run(ctx context.Context, step Step) (int, error)
	//grain:reentrant
	RunReentrant(ctx context.Context, step Step) (int, error)
	//grain:oneway
	RunOneWay(ctx context.Context, step Step) error
	Iterate(ctx context.Context, step Step) iter.Seq2[int, error]
	//grain:reminder
	Remind(ctx context.Context, tick grains.Tick) error
	// Keep stores the parcel in a field, and returns that field.
	Keep(ctx context.Context, parcel Parcel) (Parcel, error)
	Subscribe(ctx context.Context, listener ListenerRef) error
}

type actor struct {
	grains.Implements[Actor]
	script     *Script
	activation int // tells this activation from all others
	parcel     Parcel
	listeners  grains.Observers[ListenerRef]
	saved      grains.State[int]
	balance    txn.State[int]
}

func newActor(script *Script) *actor {
	return &actor{script: script, activation: int(script.activations.Add(1))}
}

func (a *actor) OnActivate(ctx context.Context) error { return a.runHook(ctx, a.script.onActivate) }

func (a *actor) OnDeactivate(ctx context.Context) error { return a.runHook(ctx, a.script.onDeactivate) }

func (a *actor) Remind(ctx context.Context, _ grains.Tick) error {
	return a.runHook(ctx, a.script.onReminder)
}

func (a *actor) runHook(ctx context.Context, hook hookFunc) error {
	if hook == nil {
		return nil
	}

	return hook(ctx, a)
}

func (a *actor) Run(ctx context.Context, step Step) (int, error) {
	return a.script.function(step).(stepFunc)(ctx, a)
}

func (a *actor) RunReentrant(ctx context.Context, step Step) (int, error) { return a.Run(ctx, step) }

func (a *actor) RunOneWay(ctx context.Context, step Step) error {
	_, err := a.Run(ctx, step)
	return err
}

func (a *actor) Iterate(ctx context.Context, step Step) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		a.script.function(step).(iteratorFunc)(ctx, a, yield)
	}
}

func (a *actor) Keep(_ context.Context, parcel Parcel) (Parcel, error) {
	a.parcel = parcel
	return a.parcel, nil
}

func (a *actor) Subscribe(_ context.Context, listener ListenerRef) error {
	a.listeners.Add(listener, 0)
	return nil
}

// Worker is a stateless worker.
type Worker interface {
	grains.Keyed[int64]
	// Activation returns a number that tells this activation from all others.
	Activation(ctx context.Context) (int, error)
	OwnKey(ctx context.Context) (int64, error)
}

//grain:worker 2
type worker struct {
	grains.Implements[Worker]
	script     *Script
	activation int
}

func newWorker(script *Script) *worker {
	if script.onNewWorker != nil {
		script.onNewWorker()
	}

	return &worker{script: script, activation: int(script.activations.Add(1))}
}

func (w *worker) OnDeactivate(ctx context.Context) error {
	if w.script.onDeactivateWorker == nil {
		return nil
	}

	return w.script.onDeactivateWorker(ctx, w)
}

func (w *worker) Activation(context.Context) (int, error) { return w.activation, nil }

func (w *worker) OwnKey(context.Context) (int64, error) { return w.Key(), nil }
