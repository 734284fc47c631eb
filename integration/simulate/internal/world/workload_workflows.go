package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/workflows"
	"github.com/martinelli-go/martinelli/txn"
)

// startWorkflows runs the sagas of package workflows. workload_workflows_check.go judges their finished runs.
func startWorkflows(w *world) workload {
	var subscriptions, batches, deliveries list[workflow]
	w.repeat(1, time.Second, func() { w.subscribe(&subscriptions) })
	w.repeat(1, 3*time.Second, func() { w.runBatch(&batches) })
	w.repeat(1, 4*time.Second, func() {
		for range 1 + rand.IntN(6) {
			w.work.Go(func() { w.deliver(&deliveries, pick(deliveryHosts[0], pick(deliveryHosts...))) })
		}
	})
	if w.plan.On("long-queue") {
		for range longQueue {
			w.work.Go(func() { w.deliver(&deliveries, deliveryHosts[0]) })
		}
	}
	basics := workload{
		check: func() {
			w.awaitWorkflows("waiting-runs", deliveries.all())
			w.awaitWorkflows("loops", subscriptions.all())
			w.awaitWorkflows("children", batches.all())
			attempts := callAttempts(w.attempts.all())
			w.verify("loops", attempts.checkKeys())
			w.verify("limits", w.checkLimits(attempts))
		},
		checkRestored: func(ctx context.Context, c grains.Caller, readAt int64) error {
			_, err := checkWorkflows(ctx, c, readAt, slices.Concat(deliveries.all(), subscriptions.all(), batches.all()))
			if err != nil {
				return err
			}

			// The restored cluster has repeated what the backup lacks, also the children that had not been started.
			return callAttempts(w.attempts.all()).checkKeys()
		},
	}

	return combined(basics, startExports(w), startContracts(w), startOffers(w))
}

var deliveryHosts = []string{"busy", "quiet"}

// longQueue is enough runs to fill a page of a limiter's queue.
const longQueue = 80

// workflow checks a run, and returns an error while that is unfinished. It repairs a run that has paused, and wakes no other.
type workflow = stateCheck

// checkWorkflows returns the runs whose checks fail, with the first error.
func checkWorkflows(ctx context.Context, c grains.Caller, readAt int64, runs []workflow) (left []workflow, first error) {
	for _, check := range runs {
		if err := check(ctx, c, readAt); err != nil {
			left = append(left, check)
			if first == nil {
				first = err
			}
		}
	}

	return left, first
}

func (w *world) awaitWorkflows(checker string, runs []workflow) {
	w.eventually(checker, func(ctx context.Context) (err error) {
		runs, err = checkWorkflows(ctx, w.main.client, never, runs)
		return err
	})
}

func (w *world) checkLimits(attempts callAttempts) error {
	// RateLimit allows 200 milliseconds. The simulator may also pause a goroutine between the check of its permit and its function.
	late := 200*time.Millisecond + 2*w.millis("preempt-ms")
	errs := []error{attempts.ofLimit("run-job", "").checkConcurrency(workflows.Workers)}
	for _, host := range deliveryHosts {
		sends := attempts.ofLimit("deliver", host)
		errs = append(errs, sends.checkRate(time.Second/workflows.SendsPerSecond, late), sends.checkConcurrency(workflows.SendsAtOnce))
	}

	return errors.Join(errs...)
}

// workflowRun is one run of a saga with data of type T.
type workflowRun[T any] struct {
	w             *world
	saga          txn.SagaOf[T]
	start, cancel *operation // cancel may be nil
	mayFail       error      // the cause with which the run may fail by itself, or nil

	// repair is called for a run that has paused. It is nil if the run must not pause.
	repair request
	// judge checks the data of the finished run, and its effects.
	judge func(data T, end runEnd) error
}

func (r *workflowRun[T]) id() string { return fmt.Sprint(r.start.id) }

func (r *workflowRun[T]) at(c grains.Caller) txn.Run[T] { return r.saga.At(c, r.id()) }

// launch starts the run. It later cancels some runs, and resumes some that have not paused, which must do no harm.
func (r *workflowRun[T]) launch(data T) {
	r.w.do(r.start, func(ctx context.Context, c grains.Caller) error { return r.at(c).Start(ctx, data) })
	r.w.work.Go(func() {
		if oneIn(6) && r.w.hold(upTo(2*time.Second)) {
			r.w.do(r.w.beginAtRun("resume-run %s", r.id()), func(ctx context.Context, c grains.Caller) error { return r.at(c).Resume(ctx) })
		}

		if oneIn(4) && r.w.hold(upTo(2*time.Second)) {
			r.cancel = r.w.beginAtRun("cancel-run %s", r.id())
			r.w.do(r.cancel, func(ctx context.Context, c grains.Caller) error { return r.at(c).Cancel(ctx) })
		}
	})
}

// beginAtRun is begin for a call of a run. Its transaction may give up the turn to the run's driver, whose own transactions
// have 30 seconds each. During an outage the driver's turn ends after two: that of a step, and the one that notes its failure.
func (w *world) beginAtRun(format string, args ...any) *operation {
	o := w.begin(format, args...)
	o.needsTurn = true
	o.longestTurn = time.Minute
	return o
}

// follow reads the run's status after random pauses, and calls f with it, until the run has finished or the faults end.
func (r *workflowRun[T]) follow(longestPause time.Duration, f func(txn.Status)) {
	for r.w.hold(upTo(r.w.stretched(longestPause))) {
		var status txn.Status
		var err error
		answered := r.w.do(r.w.beginAtRun("read-run %s", r.id()), func(ctx context.Context, c grains.Caller) error {
			status, err = r.at(c).Status(ctx)
			return err
		})
		if errors.Is(err, txn.ErrNoRun) || answered && !status.Ended.IsZero() {
			return
		}

		if answered {
			f(status)
		}
	}
}

// subscribe starts a loop, and sends signals for its present round, the one before and the next.
func (w *world) subscribe(runs *list[workflow]) {
	r := &workflowRun[workflows.Subscription]{w: w, saga: workflows.Subscribe, start: w.begin("start-subscription")}
	data := workflows.Subscription{ID: r.start.id, Rounds: 2 + rand.IntN(3)}
	if oneIn(3) {
		data.DeclinesIn = 1 + rand.IntN(data.Rounds)
		r.mayFail = workflows.ErrDeclined
	}

	var signals list[roundSignal]
	r.judge = func(s workflows.Subscription, end runEnd) error { return checkSubscription(s, end, signals.all()) }
	runs.add(r.check)
	r.launch(data)

	r.follow(time.Second, func(status txn.Status) {
		for range 1 + rand.IntN(2) {
			round := max(1, status.Round+pick(0, 0, 0, -1, 1))
			o := w.beginAtRun("signal-round %d of %s", round, r.id())
			signals.add(roundSignal{o, round})
			w.do(o, func(ctx context.Context, c grains.Caller) error {
				return workflows.Answer.InRound(round).Send(ctx, r.at(c), o.id)
			})
		}
	})
}

// runBatch starts a parent. If that has a timeout, some of its children end only when they are cancelled.
func (w *world) runBatch(runs *list[workflow]) {
	r := &workflowRun[workflows.Batch]{w: w, saga: workflows.RunBatch, start: w.begin("start-batch"), judge: checkBatch}
	timed := oneIn(3)
	if timed {
		r.saga, r.mayFail = workflows.RunTimedBatch, txn.ErrTimeout
	}

	data := workflows.Batch{ID: r.start.id}
	for i := range rand.IntN(7) {
		job := workflows.Job{Batch: data.ID, Number: i, Declines: oneIn(4)}
		if timed && oneIn(4) {
			job.NotBefore = time.Now().Add(24 * time.Hour)
		}
		data.Jobs = append(data.Jobs, job)
	}

	runs.add(r.check)
	r.launch(data)
}

// deliver starts a run with limits. Some pause, and are repaired.
func (w *world) deliver(runs *list[workflow], host string) {
	r := &workflowRun[workflows.Delivery]{w: w, saga: workflows.Deliver, start: w.begin("start-delivery to %s", host), judge: checkDelivery}
	broken := oneIn(6)
	if broken {
		r.repair = func(ctx context.Context, c grains.Caller) error {
			if err := r.at(c).Repair(ctx, workflows.Delivery{Host: host}); err != nil {
				return err
			}
			return r.at(c).Resume(ctx)
		}
	}

	runs.add(r.check)
	r.launch(workflows.Delivery{Host: host, Broken: broken})
	if broken {
		r.follow(3*time.Second, func(status txn.Status) {
			if status.Paused {
				w.do(w.beginAtRun("repair-run %s", r.id()), r.repair)
			}
		})
	}
}
