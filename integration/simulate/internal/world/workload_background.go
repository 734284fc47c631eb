package world

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// startBackground makes durable calls, and sets reminders that tick once.
func startBackground(w *world) workload {
	var mails, reminders list[*operation]
	w.repeat(1, 500*time.Millisecond, func() {
		o := w.begin("mail")
		mails.add(o)
		w.do(o, func(ctx context.Context, c grains.Caller) error { return app.GetPost(c, o.id%3).Send(ctx, o.id) })
	})
	w.repeat(1, 500*time.Millisecond, func() {
		o := w.begin("remind")
		reminders.add(o)
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			return app.SetPostRing(ctx, app.GetPost(c, o.id), grains.In(time.Second+upTo(4*time.Second)))
		})
	})

	return workload{check: func() {
		w.awaitEffects("background", &mails, &app.MailSent)
		w.awaitEffects("background", &reminders, &app.Rang)
	}}
}

// awaitEffects checks work that is done at least once, always with the same idempotency key.
func (w *world) awaitEffects(checker string, causes *list[*operation], effect *app.Effect) {
	w.eventually(checker, func(context.Context) error {
		for _, o := range causes.all() {
			if err := o.tookEffect(effect.Distinct(o.id), never); err != nil {
				return err
			}
		}

		return nil
	})
}

// sagaRun is one run of app.Buy.
type sagaRun struct {
	start, cancel *operation // cancel may be nil
	declines      bool
}

// startSagas starts runs, of which some fail at their last step, and some are cancelled.
func startSagas(w *world) workload {
	var runs list[sagaRun]
	w.repeat(2, time.Second, func() {
		r := sagaRun{start: w.begin("start-saga"), declines: oneIn(3)}
		w.do(r.start, func(ctx context.Context, c grains.Caller) error {
			return app.Buy.At(c, r.name()).Start(ctx, app.Order{ID: r.start.id, Decline: r.declines})
		})

		if oneIn(4) {
			r.cancel = w.begin("cancel-saga %s", r.name())
			w.do(r.cancel, func(ctx context.Context, c grains.Caller) error { return app.Buy.At(c, r.name()).Cancel(ctx) })
		}

		runs.add(r)
	})

	check := func(ctx context.Context, c grains.Caller, readAt int64) error {
		steps, err := w.readBooks(ctx, c, app.Reserved, app.Released, app.Delivered)
		if err != nil {
			return err
		}

		for _, r := range runs.all() {
			if err := r.check(ctx, c, steps, readAt); err != nil {
				return fmt.Errorf("%w, after %v (cancellation: %v)", err, r.start, r.cancel)
			}
		}

		return nil
	}

	return workload{checkRestored: check, check: func() {
		w.eventually("sagas", func(ctx context.Context) error { return check(ctx, w.main.client, never) })
	}}
}

func (r sagaRun) name() string { return fmt.Sprint(r.start.id) }

// check demands that a run has completed or was compensated, with each Step once, and says so.
func (r sagaRun) check(ctx context.Context, c grains.Caller, steps books, readAt int64) error {
	id := r.start.id
	reserved := occurrences(steps[app.Reserved], id)
	released := occurrences(steps[app.Released], id)
	delivered := occurrences(steps[app.Delivered], id)
	cancelled := r.cancel != nil && r.cancel.succeededBefore(readAt)
	if reserved > 1 || reserved != released+delivered || reserved > 0 && r.start.outcome() == failed || delivered > 0 && (cancelled || r.declines) {
		return fmt.Errorf("the run has reserved %d times, released %d times and delivered %d times", reserved, released, delivered)
	}

	paid := app.Paid.Distinct(id)
	refunded := app.Refunded.Distinct(id)
	isRestored := readAt != never // The outside world has then seen two clusters.
	if !isRestored && (paid > 1 || app.RefundTried.Distinct(id) > 1 || max(0, paid-refunded) != delivered) {
		return fmt.Errorf("the run has paid with %d keys, refunded with %d and delivered %d times", paid, refunded, delivered)
	}
	if !r.start.succeededBefore(readAt) {
		return nil
	}

	_, err := app.Buy.At(c, r.name()).Wait(ctx)
	mayFail := r.declines || r.cancel != nil && r.cancel.outcome() != failed
	if err == nil && delivered == 1 || errors.As(err, new(*txn.Failure)) && delivered == 0 && mayFail {
		return nil
	}

	return fmt.Errorf("the run has delivered %d times, and Wait returns %v", delivered, err)
}
