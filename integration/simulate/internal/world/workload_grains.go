package world

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/internal/tally"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// startActivations checks that a grain has one activation whose effects count, and runs one turn at a time.
func startActivations(w *world) workload {
	type touch struct {
		op register.Op
		by register.Life
	}

	var accepted list[touch]
	anyKey := func() register.Key { return register.Key(pick(w.keys()...)) }

	// These callers do not wait for their answers, so both sides of a partition keep asking.
	w.repeat(1, 80*time.Millisecond, func() {
		w.work.Go(func() {
			key := anyKey()
			o := w.begin("touch %s", key)
			var seen register.Seen
			if w.do(o, func(ctx context.Context, c grains.Caller) (err error) {
				seen, err = register.GetRegister(c, key).Touch(ctx, register.Op(o.id))
				return err
			}) {
				accepted.add(touch{register.Op(o.id), seen.By})
			}
		})
	})

	w.repeat(1, 200*time.Millisecond, func() {
		w.work.Go(func() {
			key := "relay-" + anyKey()
			o := w.begin("relay %s", key)
			w.do(o, func(ctx context.Context, c grains.Caller) error {
				_, err := register.GetRegister(c, key).Relay(ctx, register.Op(o.id), "to-"+key)
				return err
			})
		})
	})

	w.repeat(3, 500*time.Millisecond, func() {
		o := w.begin("raise")
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			overlaps, err := tally.GetTally(c, "").Raise(ctx)
			if overlaps > 0 {
				w.fail("turns", "%d other turns began during %v", overlaps, o)
			}
			return err
		})
	})

	return workload{check: func() {
		taken := map[register.Op]register.Life{}
		for _, t := range accepted.all() {
			taken[t.op] = t.by
		}

		for _, v := range register.CheckActivations(w.turns.all(), taken, w.began.UnixNano()) {
			w.fail("activations", "%s", v.Detail)
		}

		for _, v := range register.CheckRelays(w.turns.all()) {
			w.fail("fencing", "%s", v.Detail)
		}
	}}
}

// startStates appends to saved states. Each call must run at most once, and each acknowledged Save must stay.
func startStates(w *world) workload {
	saves := w.writesByKey()
	compare := func(key string, got []int64, readAt int64) {
		for _, o := range saves[key].all() {
			w.verify("states", o.tookEffect(occurrences(got, o.id), readAt))
			w.verify("calls", o.tookEffect(app.SaveRan.Times(o.id), readAt))
		}
	}

	w.repeat(3, 300*time.Millisecond, func() {
		key := pick(w.keys()...)
		o := w.begin("save %s", key)
		saves[key].add(o)
		w.do(o, func(ctx context.Context, c grains.Caller) error { return app.GetDiary(c, key).Save(ctx, o.id) })
	})

	w.repeat(2, 300*time.Millisecond, func() {
		key := pick(w.keys()...)
		o := w.begin("read-state %s", key)
		var got []int64
		if w.do(o, func(ctx context.Context, c grains.Caller) (err error) {
			got, err = app.GetDiary(c, key).Saved(ctx)
			return err
		}) {
			compare(key, got, o.id)
		}
	})

	return w.checkedBy("states", func(ctx context.Context, c grains.Caller, readAt int64) error {
		for key := range saves {
			got, err := app.GetDiary(c, key).Saved(ctx)
			if err != nil {
				return err
			}
			compare(key, got, readAt)
		}

		return app.GetDiary(c, pick(w.keys()...)).Save(ctx, 0)
	})
}

// startJournals appends batches of events, and reads them with an iterator.
func startJournals(w *world) workload {
	appends := w.writesByKey()
	keys := []string{"k0", pick(w.keys()...)}
	batchOf := func(o *operation) int { return []int{1, 3, 30}[o.id%3] }
	read := func(ctx context.Context, c grains.Caller, key string, readAt int64) (total app.Total, _ error) {
		times := map[int64]int{}
		newestBefore := map[int64]int64{}
		newest := int64(0)
		for id, err := range app.GetDiary(c, key).Events(ctx) {
			if err != nil {
				return total, err
			}

			times[id]++
			newestBefore[id] = newest
			newest = max(newest, id)
			total = total.Fold(id)
		}

		for _, o := range appends[key].all() {
			if times[o.id]%batchOf(o) != 0 {
				w.fail("journals", "the journal has %d of the %d events of %v", times[o.id], batchOf(o), o)
			}
			if o.succeededBefore(newestBefore[o.id]) {
				w.fail("journals", "the journal has the later event %d before those of %v", newestBefore[o.id], o)
			}

			w.verify("journals", o.tookEffect(times[o.id]/batchOf(o), readAt))
		}

		return total, nil
	}

	w.repeat(2, 300*time.Millisecond, func() {
		key := pick(keys...)
		o := w.begin("append to the journal %s", key)
		appends[key].add(o)
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			return app.GetDiary(c, key).Append(ctx, o.id, int64(batchOf(o)))
		})
	})

	w.repeat(1, time.Second, func() {
		o := w.begin("read-journal")
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			_, err := read(ctx, c, pick(keys...), o.id)
			return err
		})
	})

	w.repeat(1, time.Second, func() { auditJournal(w, pick(keys...)) })
	return w.checkedBy("journals", func(ctx context.Context, c grains.Caller, readAt int64) error {
		for _, key := range keys {
			want, err := read(ctx, c, key, readAt)
			if err != nil {
				return err
			}
			if got, err := app.GetDiary(c, key).Total(ctx); err != nil || got != want {
				return cmp.Or(err, fmt.Errorf("the state of %s is %v, and its events give %v", key, got, want))
			}
		}

		return app.GetDiary(c, pick(keys...)).Append(ctx, 0, 1)
	})
}

// auditJournal compares a journal's state with its events during the faults, because the next activation would repair a difference.
func auditJournal(w *world, key string) {
	o := w.begin("audit-journal %s", key)

	var audit app.Audit
	answered := w.do(o, func(ctx context.Context, c grains.Caller) (err error) {
		audit, err = app.GetDiary(c, key).Audit(ctx)
		return err
	})

	if answered && audit.State != audit.Folded {
		w.fail("journals", "the state is %v, and the events give %v, in %v", audit.State, audit.Folded, o)
	}
}

// startExpiry renews states at about the time at which they expire. None may go early, and all must go in the end.
func startExpiry(w *world) workload {
	for i, key := range w.keys() {
		transactional := i%2 == 0
		var writes []*operation
		var lastsUntil time.Time
		w.repeat(1, time.Second, func() {
			if began := time.Now(); oneIn(4) {
				o := w.begin("renew %s", key)
				writes = append(writes, o)
				if w.do(o, func(ctx context.Context, c grains.Caller) error {
					return app.GetTicket(c, key).Set(ctx, transactional, o.id)
				}) {
					lastsUntil = began.Add(app.TicketTTL)
				}
			}

			o := w.begin("read-ticket %s", key)
			var got int64
			ok := w.do(o, func(ctx context.Context, c grains.Caller) (err error) {
				got, err = app.GetTicket(c, key).Get(ctx, transactional)
				return err
			})
			if ok && (got != 0 || time.Now().Before(lastsUntil)) {
				w.verify("expiry", isLatest(writes, got, o.id))
			}
		})
	}

	return w.checkedBy("expiry", func(ctx context.Context, c grains.Caller, _ int64) error {
		for i, key := range w.keys() {
			if id, err := app.GetTicket(c, key).Get(ctx, i%2 == 0); err != nil || id != 0 {
				return cmp.Or(err, fmt.Errorf("the value %d of %s has not expired", id, key))
			}
		}

		return nil
	})
}
