package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the features of delayed calls, and of grains that are always active.

func appointments() []probe.Feature {
	return []probe.Feature{{
		Name: "delayed call", Want: probe.Each, Lags: true,
		Write: func(ctx context.Context, u probe.Use) error {
			soon := grains.Delayed(u, fmt.Sprint(u.Round()), time.Now().Add(100*time.Millisecond))
			return GetTill(soon, u.Key).Charge(Tenant.With(ctx, tenant), "delayed", u.Round(), nil)
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			rounds, err := noted("delayed")(ctx, u)
			return slices.Compact(rounds), err // a Write that is repeated makes another call
		},
	}, {
		Name: "delayed calls that are replaced and cancelled", Want: probe.Both(probe.Last, probe.Last), Write: moveAppointments, Read: appointedRounds,
	}, {
		Name: "grain that is always active", Want: probe.Yes, Lags: true,
		Write: func(ctx context.Context, u probe.Use) error { return grains.SetAlwaysActive(ctx, sentry(u, u.Key)) },
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			_, err := sentry(grains.IfActive(u), u.Key).Beaten(ctx)
			if errors.Is(err, grains.ErrNotActive) {
				return probe.Flag(false, nil)
			}
			return probe.Flag(true, err)
		},
	}}
}

func sentry(c grains.Caller, key string) Alarm { return GetAlarm(c, key+" sentry") }

func bookings(c grains.Caller, key string) Till { return GetTill(c, key+" bookings") }

// moveAppointments leaves two calls whose times show the round. One replaces that of the round before, and one follows its cancellation.
func moveAppointments(ctx context.Context, u probe.Use) error {
	due := farFuture.Add(time.Duration(u.Round()) * time.Hour)
	delay := func(ctx context.Context, name string) error {
		return bookings(grains.Delayed(u, name, due), u.Key).Charge(ctx, "never", u.Round(), nil)
	}

	return txn.Atomic(ctx, u, func(ctx context.Context) error {
		return errors.Join(delay(ctx, "next"), grains.CancelDelayed(ctx, bookings(u, u.Key), fmt.Sprint(u.Before())), delay(ctx, fmt.Sprint(u.Round())))
	})
}

func appointedRounds(ctx context.Context, u probe.Use) (rounds []int64, _ error) {
	calls, err := grains.Reminders(ctx, bookings(u, u.Key))
	for _, call := range calls {
		rounds = append(rounds, int64(call.Schedule.At.Sub(farFuture)/time.Hour))
	}

	return rounds, err
}
