package causes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// CanMake reports whether a kind of work can make a probe. A transaction refuses one-way calls.
func (w Work) CanMake(p Probe) bool {
	isTransaction := w == FirstStep || w == Compensation || w == Signalled || w == Child || w == Parent
	return !isTransaction || p != CallsOneWay
}

// Start commits the job's transaction, or starts the saga that will.
func (j *Job) Start(ctx context.Context, c grains.Caller) error {
	run := Fulfil.At(c, fmt.Sprint(j.ID))

	switch j.Work {
	case LaterCall, Compensation, Child, Parent:
		return run.Start(ctx, Run{j.ID})
	case Signalled:
		if err := Confirm.At(c, fmt.Sprint(j.ID)).Start(ctx, Run{j.ID}); err != nil {
			return err
		}
	case Subscription:
		if err := GetWorker(c, j.ID).Listen(ctx); err != nil {
			return err
		}
	}

	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		if err := j.write(ctx, c); err != nil {
			return err
		}

		switch j.Work {
		case DurableCall:
			return GetWorker(c, j.ID).Ship(ctx)
		case Reminder:
			return SetWorkerRing(ctx, GetWorker(c, j.ID), grains.In(time.Millisecond).Retry(100, time.Second))
		case Subscriber:
			return Placed.At(c, j.ID).Publish(ctx, j.ID)
		case Subscription:
			return Announced.At(c, j.ID).Publish(ctx, j.ID)
		case Trigger:
			return Due.At(c, j.ID).Add(ctx, 1)
		case Invariant:
			return Votes.At(c, j.ID).Add(ctx, 1)
		case Signalled:
			return Confirmed.Send(ctx, Confirm.At(c, fmt.Sprint(j.ID)), true)
		}

		return run.Start(ctx, Run{j.ID})
	})
}

// The streams. A method of the Worker subscribes to Placed, and Worker.Listen to Announced.
var (
	Placed    = stream.By[int64](stream.Of[int64]("cause-placed"))
	Announced = stream.By[int64](stream.Of[int64]("cause-announced"))
)

// Worker does the work of the job with its key.
type Worker interface {
	grains.Keyed[int64]
	//grain:durable
	Ship(ctx context.Context) error
	//grain:reminder
	Ring(ctx context.Context, t grains.Tick) error
	// Listen subscribes until the activation ends.
	Listen(ctx context.Context) error
}

type worker struct{ grains.Implements[Worker] }

func (w *worker) Ship(ctx context.Context) error { return jobOf(w.Key()).probe(ctx, w) }

func (w *worker) Ring(ctx context.Context, _ grains.Tick) error { return w.Ship(ctx) }

//grain:subscribe Placed
func (w *worker) OnPlaced(ctx context.Context, _ int64, _ stream.Position) error { return w.Ship(ctx) }

func (w *worker) Listen(context.Context) error {
	_, err := stream.Subscribe(w, Announced.At(w, w.Key()), stream.Now, w.OnPlaced)
	return err
}

// The variables of the trigger and the invariant.
var (
	Due   = variable.By[int64](variable.GCounter("cause-due"))
	Votes = variable.By[int64](variable.GCounter("cause-votes"))
)

var (
	onDue   = dataflow.TriggerEach("cause-trigger", Due, act)
	onVotes = dataflow.Invariant("cause-invariant", Votes, variable.AtLeast(1), act)
)

func act(ctx context.Context, c grains.Caller, job int64) error { return jobOf(job).probe(ctx, c) }

// Run is the data of all sagas.
type Run struct{ Job int64 }

// Confirmed is the signal of Confirm.
var Confirmed = txn.Signal[bool]("confirmed")

// The sagas. A step does nothing unless it is the cause or the work of its job.
var (
	Fulfil = txn.Saga("cause-fulfil",
		txn.Step(reserve, release).Retry(0, time.Second),
		txn.Call(pay, nil).Retry(0, time.Second),
		txn.Children(Pack, 1, nextParcel, noteParcel),
		txn.Step(deliver, nil).Retry(0, time.Second))
	Pack    = txn.Saga("cause-pack", txn.Step(pack, nil).Retry(0, time.Second))
	Confirm = txn.Saga("cause-confirm", txn.Await(Confirmed, confirm, nil))
)

var errDeclined = errors.New("declined on purpose")

func reserve(ctx context.Context, c grains.Caller, r *Run) error {
	switch job := jobOf(r.Job); job.Work {
	case FirstStep:
		return job.probe(ctx, c)
	case LaterCall, Compensation, Child:
		return job.write(ctx, c)
	}

	return nil
}

func release(ctx context.Context, c grains.Caller, r *Run) error {
	return r.probeIf(ctx, c, Compensation)
}

func pay(ctx context.Context, c grains.Caller, r *Run) error {
	if jobOf(r.Job).Work == Compensation {
		return txn.Final(errDeclined)
	}

	return r.probeIf(ctx, c, LaterCall)
}

func nextParcel(r *Run, i int) (Run, bool) {
	work := jobOf(r.Job).Work
	return *r, i == 0 && (work == Child || work == Parent)
}

func noteParcel(*Run, int, Run, error) {}

func pack(ctx context.Context, c grains.Caller, r *Run) error {
	if job := jobOf(r.Job); job.Work == Parent {
		return job.write(ctx, c)
	}

	return r.probeIf(ctx, c, Child)
}

func deliver(ctx context.Context, c grains.Caller, r *Run) error { return r.probeIf(ctx, c, Parent) }

func confirm(ctx context.Context, c grains.Caller, r *Run, _ bool) error {
	return r.probeIf(ctx, c, Signalled)
}

func (r *Run) probeIf(ctx context.Context, c grains.Caller, work Work) error {
	if job := jobOf(r.Job); job.Work == work {
		return job.probe(ctx, c)
	}

	return nil
}
