package access

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

func TestOnlyAnAdministratorRepairsARun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		code := txn.Signal[string]("code")
		enter := txn.Saga("enter", txn.Await(code, func(context.Context, grains.Caller, *string, string) error { return errNo }, nil).PauseOnFailure())
		isRoot := func(_ context.Context, r rules.Request[rules.Single]) (bool, error) {
			return r.Principal == "root", nil
		}
		c := graintest.StartWith(t, graintest.Config{
			Grains: txn.SagaKinds(enter, wire.StringCodec[string](), nil, code.Codec(wire.StringCodec[string]())),
			Rules: []rules.Rule{
				rules.Start(enter, rules.Anybody), rules.Signal(enter, code, rules.Anybody), rules.Cancel(enter, rules.Anybody),
				rules.Read(enter, rules.Anybody), rules.InBlockOf(enter, rules.Anybody), rules.Others(rules.Anybody), rules.Admin(isRoot),
			},
		})

		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))
		root := must(c.Device("root").Online(ctx))
		require.NoError(t, enter.At(bob, "door").Start(ctx, "first"))
		require.NoError(t, code.Send(ctx, enter.At(bob, "door"), "1"))
		time.Sleep(time.Second)

		for _, caller := range []grains.Caller{c, bob} {
			run := enter.At(caller, "door")
			assert.ErrorIs(t, run.Repair(ctx, "other"), grains.ErrDenied)
			assert.ErrorIs(t, code.Repair(ctx, run, "2"), grains.ErrDenied)
			assert.ErrorIs(t, txn.Atomic(ctx, caller, func(ctx context.Context) error { return run.Repair(ctx, "other") }), grains.ErrDenied)
			assert.Equal(t, "first", must(run.Data(ctx)))
		}

		require.NoError(t, enter.At(root, "door").Repair(ctx, "second"))
		require.NoError(t, code.Repair(ctx, enter.At(root, "door"), "2"))
		assert.Equal(t, "second", must(enter.At(bob, "door").Data(ctx)))
	})
}

// This cluster has no rules and no hooks, so only the framework refuses.
func TestClientsCannotCallWhatRunsAndLimitersCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))
		require.NoError(t, Buy.At(bob, "order").Start(ctx, Order{}))
		kind, _ := wire.Of(c.Silo(0)).Hosted("saga:buy")
		numbers := map[string]uint32{}
		for _, m := range kind.Grain().Methods {
			if m != nil && !wire.IsAboutReminders(m) {
				numbers[m.Info().Name] = m.Info().Number
			}
		}

		// A method that is added later must be listed here, or be closed.
		for _, public := range []string{"Start", "Wait", "Status", "Data", "Signal", "Cancel", "Resume", "Repair", "Abandon", "Delete", "List"} {
			require.Contains(t, numbers, public)
			delete(numbers, public)
		}

		require.Contains(t, numbers, "Acquire")
		for name, number := range numbers {
			for _, caller := range []grains.Caller{c, bob} {
				for _, key := range []string{"order", "martinelli.limit/pay/0"} {
					call := func(ctx context.Context) error { return callNumber(ctx, caller, "saga:buy", key, number, nil) }
					assert.ErrorIs(t, call(ctx), grains.ErrDenied, name)
					assert.ErrorIs(t, txn.Atomic(ctx, caller, call), grains.ErrDenied, "%s in a transaction", name)

					reminder := wire.AppendInt(wire.AppendUint(nil, 1, number), 8, time.Second)
					assert.ErrorIs(t, callNumber(ctx, caller, "saga:buy", key, reserved, reminder), grains.ErrDenied, "%s as a reminder", name)
					stored := wire.AppendBool(wire.AppendUint(nil, 1, number), 11, true)
					post := func(ctx context.Context) error { return callNumber(ctx, caller, "saga:buy", key, reserved, stored) }
					assert.ErrorIs(t, post(ctx), grains.ErrNoSuchMethod, "%s as a durable call", name)
					assert.ErrorIs(t, txn.Atomic(ctx, caller, post), grains.ErrNoSuchMethod, "%s as a durable call in a transaction", name)
				}
			}
		}

		assert.Equal(t, Order{Sent: true, Paid: true}, must(Buy.At(bob, "order").Wait(ctx)))
	})
}
