package core

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// period is longer than a silo's death keeps ticks waiting. Simulated time is not free: silos renew leases in it.
const period = 10 * time.Second

// Reminders tick on whichever silo there is, and none is lost when one dies.
func TestReminders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, saved.Grains())
		ctx := t.Context()
		const tenants = 30
		begun := time.Now()

		for i := range int64(tenants) {
			require.NoError(t, saved.SetTenantPayRent(ctx, saved.GetTenant(c, i), grains.Each(period)))
		}

		all, err := grains.Reminders(ctx, saved.GetTenant(c, 3))
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.Equal(t, "PayRent", all[0].Name)

		time.Sleep(5*period + period/2)
		for i := range int64(tenants) { // as a program does whenever it starts
			require.NoError(t, saved.SetTenantPayRent(ctx, saved.GetTenant(c, i), grains.Each(period)))
		}

		c.Kill(0)
		time.Sleep(5 * period)
		c.Restart(0)
		time.Sleep(5 * period)

		for i := range int64(tenants) {
			paid, err := saved.GetTenant(c, i).Paid(ctx)
			require.NoError(t, err)
			require.GreaterOrEqual(t, len(paid), 15, "tenant %d", i)
			require.LessOrEqual(t, len(paid), 16)

			seen := map[int64]int{}
			for _, p := range paid {
				require.Zero(t, p.Missed)
				seen[p.Due.Unix()-begun.Unix()]++
			}

			require.GreaterOrEqual(t, len(seen), 15)
		}

		require.NoError(t, saved.ClearTenantPayRent(ctx, saved.GetTenant(c, 3)))
		before, err := saved.GetTenant(c, 3).Paid(ctx)
		require.NoError(t, err)
		time.Sleep(4 * period)
		after, err := saved.GetTenant(c, 3).Paid(ctx)
		require.NoError(t, err)
		require.Equal(t, before, after)
	})
}

// A tick is repeated until its method succeeds, as often as its schedule says. A reminder for one time is gone then. One that was
// set in a transaction is undone with it.
func TestRemindersForOneTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, saved.Grains())
		ctx := t.Context()
		fails := saved.GetTenant(c, -3) // fails three times
		begun := time.Now()
		require.NoError(t, saved.SetTenantPayRent(ctx, fails, grains.In(period).Retry(5, time.Second)))
		gives := saved.GetTenant(c, -9)
		require.NoError(t, saved.SetTenantPayRent(ctx, gives, grains.In(period).Retry(5, time.Second)))

		undone := saved.GetTenant(c, 1)
		require.Error(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
			require.NoError(t, saved.SetTenantPayRent(ctx, undone, grains.In(period)))
			return errors.New("another opinion")
		}))

		time.Sleep(4 * period)
		paid, err := fails.Paid(ctx)
		require.NoError(t, err)
		require.Len(t, paid, 1)
		require.EqualValues(t, 3, paid[0].Try)
		require.WithinDuration(t, begun.Add(period), paid[0].Due, time.Second)

		for _, tenant := range []saved.Tenant{fails, gives, undone} {
			left, err := grains.Reminders(ctx, tenant)
			require.NoError(t, err)
			require.Empty(t, left)
		}

		paid, err = undone.Paid(ctx)
		require.NoError(t, err)
		require.Empty(t, paid)
	})
}

func TestRemindersThatCannotBe(t *testing.T) {
	t.Parallel()
	c := graintest.Start(t, 1, saved.Grains())
	for _, text := range []string{"61 * * * *", "CRON_TZ=UTC", "@every 100ms", "@every -1h"} {
		err := saved.SetTenantPayRent(t.Context(), saved.GetTenant(c, 1), grains.Cron(text))
		var invalid *grains.Invalid
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, `Cron("`+text+`")`, invalid.Value)
	}
}

func TestAfterAnOutageAReminderTicksOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, saved.Grains())
		tenant := saved.GetTenant(c, 1)
		require.NoError(t, saved.SetTenantPayRent(t.Context(), tenant, grains.Each(time.Minute)))
		c.Kill(0)
		time.Sleep(5*time.Minute + time.Second)
		c.Restart(0)
		time.Sleep(5 * time.Second)
		paid, err := tenant.Paid(t.Context())
		require.NoError(t, err)
		require.Len(t, paid, 1)
		require.EqualValues(t, 4, paid[0].Missed)
	})
}

func TestATickThatStopCutsOffComesAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var ticks atomic.Int64
		slowAtFirst := func(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
			if call.Method == "PayRent" && ticks.Add(1) == 1 {
				<-ctx.Done()
				return ctx.Err()
			}
			return next(ctx)
		}

		c := graintest.StartWith(t, graintest.Config{Grains: saved.Grains(), Incoming: []grains.Interceptor{slowAtFirst}})
		require.NoError(t, saved.SetTenantPayRent(t.Context(), saved.GetTenant(c, 1), grains.Each(time.Minute)))
		time.Sleep(70 * time.Second)
		metrics := httptest.NewRecorder()
		c.Silo(0).Handler().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
		require.Contains(t, metrics.Body.String(), "martinelli_background_overdue_seconds 10")
		require.NoError(t, c.Stop(within(t, time.Second), 0))

		c.Restart(0)
		time.Sleep(5 * time.Second)
		require.EqualValues(t, 2, ticks.Load())
	})
}

func TestADurableCallToAKindThatTheCallersSiloLacks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := silo.NewNetwork()
		var s *silo.Silo
		for i, kind := range []string{"saved.Till", "saved.Shop"} {
			kinds := slices.DeleteFunc(saved.Grains(), func(k grains.Kind) bool { return k.Name() != kind })
			var err error
			s, err = silo.Start(t.Context(), silo.Config{
				Grains:    kinds,
				Network:   network,
				Advertise: fmt.Sprintf("s%d:1", i),
				Join:      "s0:1",
				Logger:    slog.New(slog.DiscardHandler),
			})
			require.NoError(t, err)
			defer s.Stop(within(t, time.Minute))
		}

		shop := saved.GetShop(s, "a")
		require.NoError(t, shop.Sell(t.Context(), "till", time.Second))
		require.Eventually(t, func() bool {
			sold, _ := shop.Sold(t.Context())
			return sold == 2
		}, 20*time.Second, time.Second)
	})
}

// A durable call from a transaction runs only if the transaction commits. It is retried under one key until it succeeds.
func TestDurableCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, saved.Grains())
		ctx := t.Context()
		charge := func(till, order string, result error) error {
			return txn.Atomic(ctx, c, func(ctx context.Context) error {
				if err := saved.GetTill(c, till).Charge(ctx, order, 2); err != nil {
					return err
				}
				return result
			})
		}

		undone := errors.New("undone")
		for i := range 20 {
			till := fmt.Sprint("till-", i)
			require.ErrorIs(t, charge(till, "undone", undone), undone)
			require.NoError(t, charge(till, "done", nil))
			require.NoError(t, saved.GetTill(c, till).Charge(ctx, "alone", 2))
		}

		c.Kill(1)
		time.Sleep(time.Minute)
		keys := map[string]bool{}
		for i := range 20 {
			charged, err := saved.GetTill(c, fmt.Sprint("till-", i)).Charged(ctx)
			require.NoError(t, err)
			var orders []string
			for order, amount := range charged {
				name, key, _ := strings.Cut(order, " ")
				orders = append(orders, name)
				require.NotEmpty(t, key)
				require.False(t, keys[key], "a key that came twice")

				keys[key] = true
				require.Zero(t, amount%2)
			}

			require.ElementsMatch(t, []string{"done", "alone"}, orders)
			left, err := grains.Reminders(ctx, saved.GetTill(c, fmt.Sprint("till-", i)))
			require.NoError(t, err)
			require.Empty(t, left)
		}
	})
}

// Two grains that make durable calls to each other do not wait for each other: a grain keeps the calls that it makes.
func TestDurableCallsWaitForNoTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, saved.Grains())
		ctx := t.Context()
		shop := saved.GetShop(c, "corner")
		began := time.Now()
		require.NoError(t, shop.Sell(ctx, "till", time.Second)) // the till waits for the shop's turn when the second order comes
		require.Less(t, time.Since(began), 2*time.Second)

		time.Sleep(time.Minute)
		sold, err := shop.Sold(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 2, sold)

		for _, g := range []interface{ GrainID() grains.ID }{shop, saved.GetTill(c, "till")} {
			left, err := grains.Reminders(ctx, g)
			require.NoError(t, err)
			require.Empty(t, left)
		}
	})
}

// A grain keeps a bounded number of calls, and forgets one on request.
func TestDurableCallsThatNeverSucceed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, saved.Grains())
		ctx := t.Context()
		till := saved.GetTill(c, "broken")
		const most = 1024
		for range most {
			require.NoError(t, till.Charge(ctx, "order", 1<<40))
		}

		require.ErrorIs(t, till.Charge(ctx, "order", 1), grains.ErrOverloaded)
		waiting, err := grains.Reminders(ctx, till)
		require.NoError(t, err)
		require.Len(t, waiting, most)
		require.NoError(t, grains.ClearReminder(ctx, till, waiting[3]))
		require.NoError(t, till.Charge(ctx, strings.Repeat("order", 1000), 1<<40))

		for range 2 {
			require.NoError(t, grains.ClearReminder(ctx, till, waiting[4])) // the second time there is nothing to do
		}

		require.ErrorIs(t, till.Charge(ctx, strings.Repeat("order", 1<<18), 1<<40), grains.ErrNotExecuted)
	})
}

// Who may call a method may have it called by silos, and nobody else.
func TestAuthorizeSilosCalls(t *testing.T) {
	t.Parallel()

	c := graintest.StartWith(t, graintest.Config{Silos: 1, Grains: saved.Grains(), Authorize: func(_ context.Context, call grains.Call) error {
		if call.Method == "Charge" || call.Method == "Paid" {
			return nil
		}
		return errors.New("not for you")
	}})

	ctx := t.Context()
	require.NoError(t, saved.GetTill(c, "a").Charge(ctx, "order", 0))
	require.ErrorIs(t, saved.SetTenantPayRent(ctx, saved.GetTenant(c, 1), grains.Each(time.Minute)), grains.ErrDenied)
	require.ErrorIs(t, saved.ClearTenantPayRent(ctx, saved.GetTenant(c, 1)), grains.ErrDenied)

	_, err := grains.Reminders(ctx, saved.GetTill(c, "a"))
	require.ErrorIs(t, err, grains.ErrDenied)
}
