package access

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// These clusters have no hooks: what is refused here is refused whatever hooks say.

func TestAForgedEventIsNotDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		ctx := t.Context()
		event := wire.AppendUint(wire.AppendString(nil, 1, "OnSale"), 3, uint64(math.MaxUint64))
		for _, caller := range []grains.Caller{c, must(c.Device("bob").Online(ctx))} {
			require.ErrorIs(t, callNumber(ctx, caller, "doors.Till", "ghent", wire.DeliverNumber, event), grains.ErrDenied)
			stored := wire.AppendBytes(wire.AppendBool(wire.AppendUint(nil, 1, uint32(wire.DeliverNumber)), 11, true), 12, event)
			require.Error(t, callNumber(ctx, caller, "doors.Till", "ghent", reserved, stored), "as a durable call")
		}

		require.NoError(t, Sales.At(c, "ghent").Publish(ctx, 3))
		time.Sleep(2 * time.Second)
		assert.EqualValues(t, 3, must(GetTill(c, "ghent").Total(ctx)))
	})
}

func TestRemindersOfSagasAndStreamsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))
		require.NoError(t, Buy.At(bob, "order").Start(ctx, Order{}))
		time.Sleep(time.Second)
		due := must(grains.Reminders(ctx, wire.NewRef(c.Silo(0), "saga:buy", "order")))
		require.Len(t, due, 1, "a silo sees it")

		later := func(method uint32, post bool) []byte {
			return wire.AppendBool(wire.AppendInt(wire.AppendUint(nil, 1, method), 8, 24*time.Hour), 11, post)
		}
		for _, caller := range []grains.Caller{c, bob} {
			for _, kind := range []string{"saga:buy", "sales"} {
				ref := wire.NewRef(caller, kind, "order")
				_, err := grains.Reminders(ctx, ref)
				assert.ErrorIs(t, err, grains.ErrDenied, kind)
				assert.ErrorIs(t, grains.ClearReminder(ctx, ref, due[0]), grains.ErrDenied, kind)
			}

			assert.ErrorIs(t, callNumber(ctx, caller, "saga:buy", "order", reserved, later(1, false)), grains.ErrDenied, "putting the run off")
			assert.ErrorIs(t, callNumber(ctx, caller, "sales", "order", reserved, later(2, true)), grains.ErrDenied, "an event that keeps its place")
		}

		time.Sleep(70 * time.Second)
		assert.Equal(t, Order{Sent: true, Paid: true}, must(Buy.At(bob, "order").Data(ctx)))
	})
}

// rekeyed sends each call to the grain with another key.
type rekeyed struct {
	wire.Engine
	key string
}

func (e rekeyed) Call(ctx context.Context, to wire.ID, c wire.Invocation) error {
	return e.Engine.Call(ctx, wire.NewID(to.Kind(), e.key), c)
}

func TestARunDoesNotListTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		require.NoError(t, Buy.At(c, "alice/1").Start(ctx, Order{}))
		time.Sleep(time.Second)
		bob := must(c.Device("bob").Online(ctx))
		assert.Len(t, must(Buy.List(ctx, bob, txn.Unfinished, "", 10)).Runs, 1)

		_, err := Buy.List(ctx, wire.NewCaller(rekeyed{wire.Of(bob), "bob/1"}), txn.Unfinished, "", 10)
		assert.ErrorIs(t, err, grains.ErrDenied)
	})
}

func TestNamesOfASessionCountForItsPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))
		bobElsewhere := must(c.Device("bob").Online(ctx))
		alice := must(c.Device("alice").Online(ctx))

		// The last two share their names.
		callers := []grains.Caller{bob, bobElsewhere, alice, c.Silo(0), c}
		for i, caller := range callers {
			amount := int64(1) << i
			require.NoError(t, Sales.At(caller, "plain").PublishOnce(ctx, "order-17", amount))
			require.NoError(t, txn.Atomic(ctx, caller, func(ctx context.Context) error {
				return Sales.At(caller, "block").PublishOnce(ctx, "order-17", amount)
			}))
			time.Sleep(2 * time.Second)
		}

		for _, shop := range []string{"plain", "block"} {
			assert.EqualValues(t, 1+4+8, must(GetTill(c, shop).Total(ctx)), shop)
		}

		keyed := wire.WithValue(ctx, "martinelli.key", "of a durable call")
		var keys []string
		for _, caller := range callers[:4] {
			keys = append(keys, must(GetTill(caller, "plain").Receipt(keyed)))
		}

		assert.Equal(t, keys[0], keys[1])
		assert.NotContains(t, keys[2:], keys[0])
		assert.NotEqual(t, keys[2], keys[3])
	})
}
