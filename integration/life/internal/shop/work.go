package shop

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the features of durable calls (Till) and reminders (Alarm). The background work records its round in a
// notebook, and the feature's Read looks there.

// Till takes durable calls.
type Till interface {
	grains.Keyed[string]
	//grain:durable
	Charge(ctx context.Context, work string, round int64, padding []byte) error
	// Order calls Deliver once for each round.
	Order(ctx context.Context, round int64) error
	// Deliver fails until a later round has ordered.
	//
	//grain:durable
	Deliver(ctx context.Context, round int64) error
}

type till struct {
	grains.Implements[Till]
	ordered txn.State[int64]
}

func (t *till) Charge(ctx context.Context, work string, round int64, _ []byte) error {
	return book(t, work, t.Key()).Note(ctx, ofClient(ctx, ofTenant(ctx, round)), grains.CallKey(ctx))
}

//grain:pipelined
func (t *till) Order(ctx context.Context, round int64) error {
	return txn.Atomic(ctx, t, func(ctx context.Context) error {
		if last, err := t.ordered.Read(ctx); err != nil || last == round {
			return err
		}

		return errors.Join(
			t.ordered.Update(ctx, func(last *int64) error {
				*last = round
				return nil
			}),
			GetTill(t, t.Key()).Deliver(ctx, round))
	})
}

func (t *till) Deliver(ctx context.Context, round int64) error {
	last, err := txn.AtomicValue(ctx, t, t.ordered.Read)
	if err != nil {
		return err
	}
	if last == round {
		return ErrShut
	}

	return book(t, "delivery", t.Key()).Note(ctx, ofClient(ctx, round), grains.CallKey(ctx))
}

func calls() []probe.Feature {
	waiting := func(u probe.Use) Till { return GetTill(u, u.Key+" later") }
	return []probe.Feature{{
		Name: "durable call", Want: probe.Each, Lags: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return GetTill(u, u.Key).Charge(Tenant.With(ctx, tenant), "client", u.Round(), nil)
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			rounds, err := noted("client")(ctx, u)
			return slices.Compact(rounds), err // a Write that is repeated makes another call
		},
	}, {
		// Each call has been made, or still waits: the pauses between its tries grow.
		Name: "durable call that waits", Want: probe.Count, Lags: true, Single: true,
		Write: func(ctx context.Context, u probe.Use) error { return waiting(u).Order(ctx, u.Round()) },
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			calls, err := grains.Reminders(ctx, waiting(u))
			if err != nil {
				return nil, err
			}

			u.Key += " later"
			made, err := noted("delivery")(ctx, u)
			made = slices.DeleteFunc(made, func(round int64) bool { return round == 0 })

			return probe.One(len(made)+len(calls), err)
		},
		Stop: func(ctx context.Context, u probe.Use) error {
			calls, err := grains.Reminders(ctx, waiting(u))
			for _, call := range calls {
				err = errors.Join(err, grains.ClearReminder(ctx, waiting(u), call))
			}
			return err
		},
	}}
}

// Alarm has reminders.
type Alarm interface {
	grains.Keyed[string]
	// Wind has Ring note a round.
	Wind(ctx context.Context, round int64) error
	//grain:reminder
	Ring(ctx context.Context, t grains.Tick) error
	//grain:reminder
	Beat(ctx context.Context, t grains.Tick) error
	// Beaten returns when the last tick of Beat in this activation was due.
	Beaten(ctx context.Context) (time.Time, error)
	//grain:reminder
	Rent(ctx context.Context, t grains.Tick) error
	//grain:reminder
	Jubilee(ctx context.Context, t grains.Tick) error
}

type alarm struct {
	grains.Implements[Alarm]
	wound  grains.State[int64]
	beaten time.Time
}

func (a *alarm) Wind(ctx context.Context, round int64) error {
	a.wound.Value = round
	if err := a.wound.Save(ctx); err != nil {
		return err
	}
	return SetAlarmRing(ctx, a, grains.In(time.Millisecond))
}

func (a *alarm) Ring(ctx context.Context, _ grains.Tick) error {
	return book(a, "ring", a.Key()).Note(ctx, a.wound.Value, "")
}

func (a *alarm) Beat(_ context.Context, t grains.Tick) error {
	a.beaten = t.Due
	return nil
}

func (a *alarm) Beaten(context.Context) (time.Time, error)  { return a.beaten, nil }
func (a *alarm) Rent(context.Context, grains.Tick) error    { return nil }
func (a *alarm) Jubilee(context.Context, grains.Tick) error { return nil }

const monthly = "CRON_TZ=Europe/Rome 0 6 1 * *"

var farFuture = time.Date(2222, 2, 22, 0, 0, 0, 0, time.UTC)

func reminders() []probe.Feature {
	return []probe.Feature{{
		Name: "reminder that ticks once", Want: probe.Each, Lags: true,
		Write: func(ctx context.Context, u probe.Use) error { return GetAlarm(u, u.Key).Wind(ctx, u.Round()) },
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			rounds, err := noted("ring")(ctx, u)
			return slices.Compact(rounds), err // a tick may come twice
		},
	}, {
		Name: "reminder that ticks each second", Want: probe.Yes, Lags: true, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			return SetAlarmBeat(ctx, GetAlarm(u, u.Key+" heart"), grains.Each(time.Second))
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			last, err := GetAlarm(u, u.Key+" heart").Beaten(ctx)
			return probe.Flag(time.Since(last) < 3*time.Second, err)
		},
		Stop: func(ctx context.Context, u probe.Use) error { return ClearAlarmBeat(ctx, GetAlarm(u, u.Key+" heart")) },
	}, {
		Name: "reminders that wait", Want: probe.Both(probe.Last, probe.Yes),
		Write: func(ctx context.Context, u probe.Use) error {
			a := GetAlarm(u, u.Key)
			return txn.Atomic(ctx, u, func(ctx context.Context) error {
				return errors.Join(
					SetAlarmJubilee(ctx, a, grains.At(farFuture.Add(time.Duration(u.Round())*time.Hour))),
					SetAlarmRent(ctx, a, grains.Cron(monthly)))
			})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			var hours, rents int64
			all, err := grains.Reminders(ctx, GetAlarm(u, u.Key))
			for _, r := range all {
				if r.Name == "Jubilee" {
					hours = int64(r.Schedule.At.Sub(farFuture) / time.Hour)
				} else if r.Schedule.Cron == monthly {
					rents++
				}
			}

			return []int64{hours, rents}, err
		},
	}}
}
