package world

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

const (
	tickPeriod = time.Second
	// tickingGrains is how many grains have recurring reminders.
	tickingGrains = 4
	// reminderAge is a little more than the age from which the progress of a slot covers a reminder. A younger one has a record
	// of its own.
	reminderAge = 11 * time.Second
)

// reminderMethod is one of the reminders of app.Post. Those of one grain share a slot, and delay each other.
type reminderMethod struct {
	set        func(context.Context, app.Post, grains.Schedule) error
	clear      func(context.Context, app.Post) error
	deliveries *app.TickLog
}

var reminderMethods = []reminderMethod{
	{app.SetPostRing, app.ClearPostRing, &app.Rings},
	{app.SetPostChime, app.ClearPostChime, &app.Chimes},
}

// recurring is a reminder that ticks periodically.
type recurring struct {
	key      int64
	method   reminderMethod
	set      *operation
	clearing atomic.Pointer[operation] // the latest attempt; nil before the first
	// firstClearing may have had an effect, although its outcome is unknown and it was repeated.
	firstClearing atomic.Pointer[operation]
}

// ticks is a workload that accounts for each tick of some recurring reminders.
type ticks struct {
	*world
	reminders list[*recurring]
}

// startTicks lets most reminders age before it returns, and sets the others during the faults.
func startTicks(w *world) workload {
	l := &ticks{world: w}
	for i := range tickingGrains {
		key := w.tick()
		for _, method := range reminderMethods {
			delay := upTo(tickPeriod)
			if i == 0 {
				delay = reminderAge + upTo(5*time.Second)
			}

			w.work.Go(func() { l.setAndPerhapsClear(&recurring{key: key, method: method}, delay) })
		}
	}
	time.Sleep(reminderAge)

	return workload{check: l.check, checkRestored: l.checkRestored}
}

func (l *ticks) setAndPerhapsClear(r *recurring, delay time.Duration) {
	if !l.hold(delay) {
		return
	}

	r.set = l.begin("remind-periodically %d", r.key)
	l.reminders.add(r)
	isSet := l.do(r.set, func(ctx context.Context, c grains.Caller) error {
		return r.method.set(ctx, app.GetPost(c, r.key), grains.Each(tickPeriod))
	})

	if isSet && oneIn(4) && l.hold(reminderAge+upTo(l.stretched(10*time.Second))) {
		_ = l.clear(r) // check repeats it
	}
}

func (l *ticks) clear(r *recurring) error {
	o := l.begin("clear-reminder #%d", r.set.id)
	r.clearing.Store(o)
	r.firstClearing.CompareAndSwap(nil, o)

	l.do(o, func(ctx context.Context, c grains.Caller) error { return r.method.clear(ctx, app.GetPost(c, r.key)) })

	return o.answer.Load().err
}

// check also clears the reminders, whose ticks would cost CPU time for the rest of the run.
func (l *ticks) check() {
	l.eventually("ticks", func(context.Context) error { return l.keepTicking(never) })

	for _, r := range l.reminders.all() {
		if last := r.clearing.Load(); last == nil || last.outcome() != succeeded {
			l.eventually("ticks", func(context.Context) error { return l.clear(r) })
		}
	}
	time.Sleep(2 * tickPeriod)

	for _, r := range l.reminders.all() {
		deliveries := r.method.deliveries.Of(r.key)
		l.verify("ticks", r.checkTimes(deliveries))
		l.verify("ticks", r.checkNoneIsLost(deliveries))

		if !l.plan.MayPreventHandover() && !l.failures.anySince(l.began) {
			l.verify("ticks", r.checkNoneIsRepeated(deliveries, l.recorder.MayHaveLostLease))
		}
	}
}

func (l *ticks) checkRestored(_ context.Context, _ grains.Caller, readAt int64) error {
	return l.keepTicking(readAt)
}

// keepTicking checks that the reminders tick which were set before the tick readAt, and which nobody has cleared during the faults.
func (l *ticks) keepTicking(readAt int64) error {
	began := time.Now()
	time.Sleep(tickPeriod + 2*app.LongestWork)

	for _, r := range l.reminders.all() {
		clearing := r.firstClearing.Load()
		mustTick := r.set.succeededBefore(readAt) && (clearing == nil || clearing.id > l.recoveredAt.Load())
		isRecent := func(d app.Delivery) bool { return !d.Began.Before(began) }

		if mustTick && !slices.ContainsFunc(r.method.deliveries.Of(r.key), isRecent) {
			return fmt.Errorf("a recurring reminder has stopped: %v", r.set)
		}
	}

	return nil
}

// checkTimes demands that no tick comes early, after the reminder was cleared, or although it was not set.
func (r *recurring) checkTimes(deliveries []app.Delivery) error {
	clearing := r.clearing.Load()

	for _, d := range deliveries {
		switch {
		case r.set.outcome() == failed:
			return fmt.Errorf("the tick %+v follows %v", d, r.set)
		case d.Began.Before(d.Due):
			return fmt.Errorf("the tick %+v of %v is early", d, r.set)
		case clearing != nil && clearing.outcome() == succeeded && d.Began.After(clearing.answer.Load().at):
			return fmt.Errorf("the tick %+v has begun after %v", d, clearing)
		}
	}

	return nil
}

// checkNoneIsLost demands that each tick up to the last one was delivered, or is counted in the Missed of a later one.
func (r *recurring) checkNoneIsLost(deliveries []app.Delivery) error {
	if r.set.outcome() != succeeded {
		return nil
	}

	firstOf := func(d app.Delivery) time.Time { return d.Due.Add(-time.Duration(d.Missed) * tickPeriod) }
	slices.SortFunc(deliveries, func(a, b app.Delivery) int { return firstOf(a).Compare(firstOf(b)) })

	accounted := r.set.answer.Load().at
	for _, d := range deliveries {
		if firstOf(d).Sub(accounted) > tickPeriod {
			return fmt.Errorf("%v has lost the ticks between %v and %+v", r.set, accounted, d)
		}
		if d.Due.After(accounted) {
			accounted = d.Due
		}
	}

	return nil
}

// checkNoneIsRepeated is for runs in which no silo has failed. A tick does not count if its silo's lease runs out meanwhile.
func (r *recurring) checkNoneIsRepeated(deliveries []app.Delivery, mayHaveLostLease func(from, to time.Time) bool) error {
	delivered := map[int64]bool{}
	for _, d := range deliveries {
		if delivered[d.Due.UnixNano()] {
			return fmt.Errorf("no silo has failed, but the tick %+v of %v was delivered twice", d, r.set)
		}
		delivered[d.Due.UnixNano()] = !mayHaveLostLease(d.Began, d.Began.Add(app.LongestWork))
	}

	return nil
}
