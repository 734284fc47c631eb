package contexts

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Place is where user code runs.
type Place string

// The places.
const (
	Method           Place = "a method"
	OneWayCall       Place = "a one-way call"
	OnActivate       Place = "OnActivate"
	OnDeactivate     Place = "OnDeactivate"
	Timer            Place = "a timer"
	Observer         Place = "an observer"
	Reminder         Place = "a reminder"
	DurableCall      Place = "a durable call"
	SubscribedMethod Place = "a subscribed method"
	Subscription     Place = "a function of Subscribe"
	SagaStep         Place = "a Step of a saga"
	SagaCall         Place = "a Call of a saga"
	Trigger          Place = "a trigger"
	Invariant        Place = "an invariant"
)

// prepare returns the function that causes the scenario's code to run.
func (s *Scenario) prepare(ctx context.Context, c grains.Caller) (cause func(context.Context) error, err error) {
	target := GetTarget(c, s.ID)

	switch s.Place {
	case Method, OnActivate:
		return target.Call, nil
	case OneWayCall:
		return target.Send, nil
	case OnDeactivate:
		return target.Leave, nil
	case Timer:
		return target.StartTimer, nil
	case DurableCall:
		return target.Post, nil
	case Observer:
		watcher, err := target.Watch(ctx)
		return watcher.Changed, err
	case Reminder:
		return func(ctx context.Context) error { return SetTargetRing(ctx, target, grains.In(time.Millisecond)) }, nil
	case SubscribedMethod:
		return func(ctx context.Context) error { return Placed.At(c, s.ID).Publish(ctx, s.ID) }, nil
	case Subscription:
		return func(ctx context.Context) error { return Announced.At(c, s.ID).Publish(ctx, s.ID) }, target.Listen(ctx)
	case SagaStep, SagaCall:
		return func(ctx context.Context) error { return Looking.At(c, fmt.Sprint(s.ID)).Start(ctx, Run{ID: s.ID}) }, nil
	case Trigger, Invariant:
		return func(ctx context.Context) error { return Due.At(c, s.ID).Add(ctx, 1) }, nil
	}

	return nil, fmt.Errorf("unknown place %q", s.Place)
}

// The streams. A method of the Target subscribes to Placed, and Target.Listen to Announced.
var (
	Placed    = stream.By[int64](stream.Of[int64]("contexts-placed"))
	Announced = stream.By[int64](stream.Of[int64]("contexts-announced"))
)

// Watcher is the observer of a Target.
type Watcher interface {
	grains.Observer
	Changed(ctx context.Context)
}

// Target has the code of the scenario with its key.
type Target interface {
	grains.Keyed[int64]
	Call(ctx context.Context) error
	//grain:oneway
	Send(ctx context.Context) error
	//grain:durable
	Post(ctx context.Context) error
	//grain:reminder
	Ring(ctx context.Context, t grains.Tick) error
	Leave(ctx context.Context) error
	StartTimer(ctx context.Context) error
	Watch(ctx context.Context) (WatcherRef, error)
	Listen(ctx context.Context) error
}

type target struct{ grains.Implements[Target] }

func (t *target) OnActivate(ctx context.Context) error { return look(ctx, t, t.Key(), OnActivate) }

func (t *target) OnDeactivate(ctx context.Context) error { return look(ctx, t, t.Key(), OnDeactivate) }

func (t *target) Call(ctx context.Context) error { return look(ctx, t, t.Key(), Method) }

func (t *target) Send(ctx context.Context) error { return look(ctx, t, t.Key(), OneWayCall) }

func (t *target) Post(ctx context.Context) error { return look(ctx, t, t.Key(), DurableCall) }

func (t *target) Ring(ctx context.Context, _ grains.Tick) error {
	return look(ctx, t, t.Key(), Reminder)
}

func (t *target) Changed(ctx context.Context) { _ = look(ctx, t, t.Key(), Observer) }

//grain:subscribe Placed
func (t *target) OnPlaced(ctx context.Context, id int64, _ stream.Position) error {
	return look(ctx, t, id, SubscribedMethod)
}

func (t *target) Leave(context.Context) error {
	grains.Deactivate(t)
	return nil
}

func (t *target) StartTimer(context.Context) error {
	_, err := grains.After(t, time.Millisecond, func(ctx context.Context) error { return look(ctx, t, t.Key(), Timer) })
	return err
}

func (t *target) Watch(context.Context) (WatcherRef, error) {
	ref, _, err := ObserveWatcher(t, t)
	return ref, err
}

func (t *target) Listen(context.Context) error {
	_, err := stream.Subscribe(t, Announced.At(t, t.Key()), stream.Now, func(ctx context.Context, id int64, _ stream.Position) error {
		return look(ctx, t, id, Subscription)
	})

	return err
}

// Due is the variable of the trigger and the invariant.
var Due = variable.By[int64](variable.GCounter("contexts-due"))

var (
	onDue = dataflow.TriggerEach("contexts-trigger", Due, func(ctx context.Context, c grains.Caller, id int64) error {
		return look(ctx, c, id, Trigger)
	})
	onFirstDue = dataflow.Invariant("contexts-invariant", Due, variable.AtLeast(1), func(ctx context.Context, c grains.Caller, id int64) error {
		return look(ctx, c, id, Invariant)
	})
)

// Run is the data of all sagas.
type Run struct {
	ID     int64
	Rounds int
}

// Looking is the saga of a scenario.
var Looking = txn.Saga("contexts-looking", txn.Step(lookInStep, nil), txn.Call(lookInCall, nil))

func lookInStep(ctx context.Context, c grains.Caller, r *Run) error {
	return look(ctx, c, r.ID, SagaStep)
}

func lookInCall(ctx context.Context, c grains.Caller, r *Run) error {
	return look(ctx, c, r.ID, SagaCall)
}
