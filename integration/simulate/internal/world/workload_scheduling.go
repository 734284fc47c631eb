package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/integration/suites/scheduling"
	"github.com/martinelli-go/martinelli/txn"
)

// rooms records what the grains of the workload scheduling have done.
type rooms struct {
	rings       list[ring]
	activations sync.Map // the tick of the last activation, by key
}

// ring is an attempt of a delayed call.
type ring struct {
	id    int64
	tick  int64 // at which the method began
	began time.Time
	// counts says that the attempt has committed a transaction. An activation that its silo has lost cannot.
	counts bool
	// found has the calls that this transaction has listed. Only some attempts list them.
	found []grains.Reminder
}

func (r *rooms) ringsOf(id int64) []ring {
	return slices.DeleteFunc(slices.Clone(r.rings.all()), func(one ring) bool { return one.id != id })
}

// lastActivation returns 0 for a grain that was never activated.
func (r *rooms) lastActivation(key string) int64 {
	tick, _ := r.activations.Load(key)
	last, _ := tick.(int64)

	return last
}

func roomKinds(w *world) []grains.Kind {
	return scheduling.Grains(&scheduling.Hooks{
		OnActivate: func(_ context.Context, self scheduling.Self) error {
			w.rooms.activations.Store(self.GrainID().Key(), w.tick())
			return nil
		},
		OnCall: func(ctx context.Context, self scheduling.Self, id int64) error {
			attempt := ring{id: id, tick: w.tick(), began: time.Now()}
			lists := oneIn(3)

			err := txn.Atomic(ctx, self, func(ctx context.Context) (err error) {
				if lists {
					attempt.found, err = grains.Reminders(ctx, self)
				}
				if err != nil {
					return err
				}

				return self.Count(ctx)
			})
			attempt.counts = err == nil
			w.rooms.rings.add(attempt)

			return err
		},
	})
}

func startScheduling(w *world) workload {
	return combined(startDelayedCalls(w), startAlwaysActive(w), startIfActive(w))
}

// atRandomInTransaction returns a request that makes r by itself, in a transaction, or in one that is rolled back.
func atRandomInTransaction(r request) request {
	if oneIn(2) {
		return r
	}

	result := pick(nil, nil, nil, app.ErrDeclined)

	return func(ctx context.Context, c grains.Caller) error {
		return txn.Atomic(ctx, c, func(ctx context.Context) error {
			if err := r(ctx, c); err != nil {
				return err
			}
			return result
		})
	}
}

// delayedCall is one that the workload has stored. Its argument is the id of the operation.
type delayedCall struct {
	stored    *operation
	key, name string
	due       time.Time
	// withdrawn cancels or replaces the call, and began after it was stored. It may be nil.
	withdrawn *operation
	// withdrawnAt is when withdrawn returned.
	withdrawnAt time.Time
}

// distantFuture is the delay of calls that no run lives to see.
const distantFuture = 365 * 24 * time.Hour

func newDelayedCall(w *world, key, name string) delayedCall {
	delay := pick(upTo(300*time.Millisecond), upTo(3*time.Second), upTo(3*time.Second), upTo(10*time.Second), distantFuture)
	return delayedCall{stored: w.begin("delay %s of %s by %v", name, key, delay), key: key, name: name, due: time.Now().Add(delay)}
}

func (d delayedCall) store(ctx context.Context, c grains.Caller) error {
	return scheduling.GetRoom(grains.Delayed(c, d.name, d.due), d.key).Ring(ctx, d.stored.id)
}

func (d delayedCall) cancel(ctx context.Context, c grains.Caller) error {
	return grains.CancelDelayed(ctx, scheduling.GetRoom(c, d.key), d.name)
}

func (d delayedCall) isIn(listed []grains.Reminder) bool {
	return slices.ContainsFunc(listed, func(r grains.Reminder) bool { return r.Name == "Ring/"+d.name && r.Schedule.At.Equal(d.due) })
}

func (d delayedCall) isDistant() bool { return time.Until(d.due) > distantFuture/2 }

// isOwed reports whether the call must be stored until it has run.
func (d delayedCall) isOwed(readAt int64) bool {
	return d.stored.succeededBefore(readAt) && (d.withdrawn == nil || d.withdrawn.outcome() == failed)
}

// startDelayedCalls stores calls under names that are used once. It cancels or replaces half of them, mostly around their time.
func startDelayedCalls(w *world) workload {
	var calls list[delayedCall]

	w.repeat(4, 400*time.Millisecond, func() {
		call := newDelayedCall(w, pick(w.keys()...), fmt.Sprint("call-", w.tick()))
		if !w.do(call.stored, atRandomInTransaction(call.store)) || oneIn(2) {
			calls.add(call)
			return
		}

		lead := pick(0, upTo(5*time.Millisecond), upTo(50*time.Millisecond), upTo(2*time.Second))
		w.hold(min(time.Until(call.due)-lead, 3*time.Second))

		if oneIn(2) {
			call.withdrawn = w.begin("cancel %s of %s", call.name, call.key)
			w.do(call.withdrawn, atRandomInTransaction(call.cancel))
		} else {
			replacement := newDelayedCall(w, call.key, call.name)
			call.withdrawn = replacement.stored
			w.do(replacement.stored, atRandomInTransaction(replacement.store))
			calls.add(replacement)
		}
		call.withdrawnAt = time.Now()
		calls.add(call)
	})

	checkStored := func(ctx context.Context, c grains.Caller, readAt int64) error {
		return checkDistantCalls(ctx, c, calls.all(), readAt)
	}

	return workload{checkRestored: checkStored, check: func() {
		w.eventually("delayed-calls", func(context.Context) error { return checkOwedCalls(&w.rooms, calls.all()) })
		w.eventually("delayed-calls", func(ctx context.Context) error { return checkStored(ctx, w.main.client, never) })

		for _, call := range calls.all() {
			w.verify("delayed-calls", call.checkAttempts(w.rooms.ringsOf(call.stored.id), 2*w.millis("preempt-ms")))
		}
	}}
}

// checkOwedCalls demands that all calls have come due, and that the owed ones have run.
func checkOwedCalls(r *rooms, calls []delayedCall) error {
	for _, call := range calls {
		hasRun := slices.ContainsFunc(r.ringsOf(call.stored.id), func(one ring) bool { return one.counts })
		if !call.isDistant() && (call.isOwed(never) && !hasRun || time.Until(call.due) > -time.Second) {
			return fmt.Errorf("the call has not run: %v (withdrawal: %v)", call.stored, call.withdrawn)
		}
	}

	return nil
}

// checkDistantCalls compares the calls that are not due for long with what their grains list.
func checkDistantCalls(ctx context.Context, c grains.Caller, calls []delayedCall, readAt int64) error {
	for _, call := range calls {
		if !call.isDistant() {
			continue
		}

		listed, err := grains.Reminders(ctx, scheduling.GetRoom(c, call.key))
		if err != nil {
			return err
		}

		isListed := call.isIn(listed)
		mustBeGone := call.stored.outcome() == failed || call.withdrawn != nil && call.withdrawn.succeededBefore(readAt)
		if isListed && mustBeGone || !isListed && call.isOwed(readAt) {
			return fmt.Errorf("listed is %v after %v (withdrawal: %v)", isListed, call.stored, call.withdrawn)
		}
	}

	return nil
}

// checkAttempts allows for a goroutine that is paused between the silo's check and the first statement of the method. No silo can
// prevent that. The attempt's transaction gets no such allowance.
func (d delayedCall) checkAttempts(attempts []ring, longestPause time.Duration) error {
	for _, attempt := range attempts {
		isLate := attempt.counts && d.withdrawn != nil && d.withdrawn.succeededBefore(attempt.tick)

		switch {
		case attempt.began.Before(d.due):
			return fmt.Errorf("the call ran %v early: %v", d.due.Sub(attempt.began), d.stored)
		case d.stored.outcome() == failed:
			return fmt.Errorf("the call ran after %v", d.stored)
		case isLate && d.isIn(attempt.found):
			return fmt.Errorf("a transaction that began after #%d has found %v, after %v", attempt.tick, d.stored, d.withdrawn)
		case isLate && (longestPause == 0 || attempt.began.Sub(d.withdrawnAt) > longestPause):
			return fmt.Errorf("an attempt of %v began at #%d, after %v", d.stored, attempt.tick, d.withdrawn)
		}
	}

	return nil
}

// keptRoom is a grain that the workload has made always active. Only calls through IfActive reach it afterwards.
type keptRoom struct {
	set *operation
	// cleared began after set had succeeded. It may be nil.
	cleared *operation
}

func (r keptRoom) key() string { return fmt.Sprint("kept-", r.set.id) }

func (r keptRoom) mustBeActive(readAt int64) bool {
	return r.set.succeededBefore(readAt) && (r.cleared == nil || r.cleared.outcome() == failed)
}

func (r keptRoom) mustStayAway() bool {
	return r.set.outcome() == failed || r.cleared != nil && r.cleared.outcome() == succeeded
}

func (r keptRoom) ifActive(c grains.Caller) scheduling.Room {
	return scheduling.GetRoom(grains.IfActive(c), r.key())
}

// startAlwaysActive makes grains always active, releases some, and has some deactivate themselves.
func startAlwaysActive(w *world) workload {
	var kept list[keptRoom]

	w.repeat(1, time.Second, func() {
		room := keptRoom{set: w.begin("set-always-active")}
		set := func(ctx context.Context, c grains.Caller) error {
			return grains.SetAlwaysActive(ctx, scheduling.GetRoom(c, room.key()))
		}
		release := func(ctx context.Context, c grains.Caller) error {
			return grains.ClearAlwaysActive(ctx, scheduling.GetRoom(c, room.key()))
		}

		if w.do(room.set, atRandomInTransaction(set)) && oneIn(3) {
			room.cleared = w.begin("clear-always-active %s", room.key())
			w.do(room.cleared, atRandomInTransaction(release))
		}
		kept.add(room)

		other := pick(kept.all()...)
		w.do(w.begin("deactivate %s", other.key()), func(ctx context.Context, c grains.Caller) error { return other.ifActive(c).Close(ctx) })
	})
	watchKeptRooms(w, &kept)

	areActive := func(ctx context.Context, c grains.Caller, readAt int64) error {
		for _, room := range kept.all() {
			if !room.mustBeActive(readAt) {
				continue
			}
			if err := room.ifActive(c).Ping(ctx); err != nil {
				return fmt.Errorf("%w, after %v", err, room.set)
			}
		}

		return nil
	}

	return workload{checkRestored: areActive, check: func() {
		w.eventually("always-active", func(ctx context.Context) error { return areActive(ctx, w.main.client, never) })

		// Deactivating all grains shows which of them the silos still keep active.
		w.eventually("always-active", func(ctx context.Context) error { return deactivateRooms(ctx, w.main.client, kept.all()) })
		deactivatedAt := w.tick()
		time.Sleep(3 * time.Second)
		w.eventually("always-active", func(ctx context.Context) error { return areActive(ctx, w.main.client, never) })

		for _, room := range kept.all() {
			if room.mustStayAway() && w.rooms.lastActivation(room.key()) > deactivatedAt {
				w.fail("always-active", "%s has returned after %v (release: %v)", room.key(), room.set, room.cleared)
			}
		}
	}}
}

func deactivateRooms(ctx context.Context, c grains.Caller, all []keptRoom) error {
	for _, room := range all {
		if err := room.ifActive(c).Close(ctx); err != nil && !errors.Is(err, grains.ErrNotActive) {
			return err
		}
	}

	return nil
}

// returnsWithin is for how long a healthy cluster may leave a grain inactive that should be active.
const returnsWithin = 10 * time.Second

// watchKeptRooms checks between the faults too, because the next move of a slot would bring a forgotten grain back.
func watchKeptRooms(w *world, kept *list[keptRoom]) {
	type absence struct {
		since          time.Time
		lastActivation int64
	}
	absent := map[string]absence{}

	w.repeat(1, time.Second, func() {
		if w.within("the status", time.Second, w.main.healthy) != nil {
			clear(absent)
			return
		}

		for _, room := range kept.all() {
			err := w.within("a ping", time.Second, func(ctx context.Context) error { return room.ifActive(w.main.client).Ping(ctx) })
			known, wasAbsent := absent[room.key()]
			last := w.rooms.lastActivation(room.key())

			switch {
			case err != nil && !errors.Is(err, grains.ErrNotActive):
				clear(absent)
				return
			case err == nil || !room.mustBeActive(never):
				delete(absent, room.key())
			case !wasAbsent || known.lastActivation != last:
				absent[room.key()] = absence{since: time.Now(), lastActivation: last}
			case time.Since(known.since) > returnsWithin:
				w.fail("always-active", "%s has been inactive for %v, after %v", room.key(), time.Since(known.since), room.set)
			}
		}
	})
}

// startIfActive calls grains that nothing else uses.
func startIfActive(w *world) workload {
	var calls list[*operation]
	keyOf := func(o *operation) string { return fmt.Sprint("unused-", o.id) }

	w.repeat(1, 500*time.Millisecond, func() {
		o := w.begin("ping-if-active")
		calls.add(o)

		call := atRandomInTransaction(func(ctx context.Context, c grains.Caller) error {
			return scheduling.GetRoom(grains.IfActive(c), keyOf(o)).Ping(ctx)
		})
		w.do(o, call)
	})

	return workload{check: func() {
		for _, o := range calls.all() {
			if o.outcome() == succeeded || w.rooms.lastActivation(keyOf(o)) != 0 {
				w.fail("if-active", "%s was activated by %v", keyOf(o), o)
			}
		}
	}}
}
