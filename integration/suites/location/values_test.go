package location_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/suites/location"
	"github.com/martinelli-go/martinelli/integration/suites/location/server"
	"github.com/martinelli-go/martinelli/integration/suites/location/testdata/released"
	"github.com/martinelli-go/martinelli/txn"
)

func TestTimesArriveInUTC(t *testing.T) {
	t.Parallel()
	withCluster(t, graintest.Config{}, func(t *testing.T, f fixture) {
		f.Run = func(context.Context, grains.Caller) error { return nil }

		f.everywhere(t, func(caller grains.Caller) {
			ctx := t.Context()
			probe := location.GetProbe(caller, 1)
			now := time.Now().In(location.Tokyo)

			sent := location.NewSchedule(now)
			zones, err := probe.Zones(ctx, now, sent)
			require.NoError(t, err)
			require.Equal(t, slices.Repeat([]string{"UTC"}, 8), zones)
			require.Equal(t, location.NewSchedule(now), sent, "the caller's value was changed")

			schedule, err := probe.Schedule(ctx)
			require.NoError(t, err)
			for _, at := range schedule.Times() {
				require.True(t, at == now.UTC(), "%v has a zone or a monotonic reading", at)
			}
			require.Equal(t, location.ErrClosed, schedule.Failure)
			require.Equal(t, &grains.RemoteError{Text: "open till: file already closed"}, schedule.Next.Failure)

			var yielded []string
			for at, err := range probe.Times(ctx, now) {
				yielded = append(yielded, fmt.Sprint(at.Location(), " ", err))
			}
			require.Equal(t, []string{"UTC UTC", "UTC <nil>"}, yielded)

			require.NoError(t, probe.Remember(ctx, now, nil))
			time.Sleep(time.Second)
			zone, err := probe.Remembered(ctx)
			require.NoError(t, err)
			require.Equal(t, "UTC", zone)

			zone, err = location.GetWorker(caller, 1).Inspect(ctx, now)
			require.NoError(t, err)
			require.Equal(t, "UTC", zone)
		})
	})
}

func TestTransactionalStateIsReadAsItIsStored(t *testing.T) {
	t.Parallel()
	withCluster(t, graintest.Config{}, func(t *testing.T, f fixture) {
		zone, err := location.GetDiary(f.Client, 1).Note(t.Context())
		require.NoError(t, err)
		require.Equal(t, "UTC", zone)
	})
}

// The journal is in a package without the setting. Its fold records the zones that it sees, and a snapshot follows 64 events.
func TestAFoldGetsWhatAReplayWould(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, released.Grains())
		now := time.Now().In(location.Tokyo)
		sales := func(shop released.Shop) string {
			state, err := shop.Sales(t.Context())
			require.NoError(t, err)
			return state
		}

		for _, count := range []int{1, 63, 64, 65, 130} {
			shop := released.GetShop(c.Silo(0), int64(count))
			require.NoError(t, shop.Sell(t.Context(), now, count))

			live := sales(shop)
			require.NotContains(t, live, "J", "the fold has seen the zone of an event")
			require.Equal(t, live, sales(shop), "after %d events", count)
		}
	})
}

type plainKey struct{}

type interceptorKey struct{}

func TestPlainContextValuesAreHidden(t *testing.T) {
	t.Parallel()
	tenant := grains.NewValue[string]("tenant")
	describe := func(ctx context.Context) error {
		return fmt.Errorf("plain %v, tenant %s, interceptor %v", ctx.Value(plainKey{}), tenant.Of(ctx), ctx.Value(interceptorKey{}))
	}
	incoming := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		return next(context.WithValue(ctx, interceptorKey{}, c.Method))
	}

	withCluster(t, graintest.Config{Incoming: []grains.Interceptor{incoming}}, func(t *testing.T, f fixture) {
		ctx := tenant.With(context.WithValue(t.Context(), plainKey{}, "secret"), "acme")
		f.Run = func(ctx context.Context, _ grains.Caller) error { return describe(ctx) }

		var activations []string
		f.OnActivate = func(ctx context.Context) error {
			activations = append(activations, describe(ctx).Error())
			return nil
		}

		f.everywhere(t, func(caller grains.Caller) {
			probe := location.GetProbe(caller, 1)
			require.EqualError(t, probe.Run(ctx), "plain <nil>, tenant acme, interceptor Run")
			require.EqualError(t, firstError(probe.Yield(ctx)), "plain <nil>, tenant acme, interceptor Yield")

			_, err := location.GetWorker(caller, 1).Inspect(ctx, time.Time{})
			require.EqualError(t, err, "plain <nil>, tenant acme, interceptor Inspect")
		})

		for key := range int64(20) {
			_, err := location.GetProbe(f.Silo(0), 100+key).Add(ctx, 1)
			require.NoError(t, err)
		}
		require.Equal(t, slices.Repeat([]string{"plain <nil>, tenant acme, interceptor <nil>"}, 21), activations)
	})
}

func TestATransactionReachesALocalGrain(t *testing.T) {
	t.Parallel()
	withCluster(t, graintest.Config{}, func(t *testing.T, f fixture) {
		f.Run = func(ctx context.Context, self grains.Caller) error {
			return location.GetProbe(self, 2).Remember(ctx, time.Time{}, nil)
		}

		f.everywhere(t, func(caller grains.Caller) {
			err := txn.Atomic(t.Context(), caller, location.GetProbe(caller, 1).Run)
			require.ErrorContains(t, err, "a one-way call cannot be part of")
		})
	})
}

func TestACancellationReachesALocalGrainWithItsCause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		script := &server.Script{Run: func(ctx context.Context, _ grains.Caller) error {
			child, stop := context.WithCancel(ctx)
			defer stop()

			cancel(errors.New("the user has left"))
			return context.Cause(child)
		}}

		c := graintest.Start(t, 1, server.Grains(script))
		require.EqualError(t, location.GetProbe(c.Silo(0), 1).Run(ctx), "the user has left")
	})
}

func TestLimitsHoldEverywhere(t *testing.T) {
	t.Parallel()
	const limit = 128 << 10
	const largestResult = limit - 4 // with its tag and its length

	withCluster(t, graintest.Config{MaxMessage: limit}, func(t *testing.T, f fixture) {
		ran := 0
		f.Run = func(context.Context, grains.Caller) error {
			ran++
			return nil
		}

		texts := map[string]bool{}
		tooLarge := func(err error, notExecuted bool) {
			t.Helper()
			require.ErrorIs(t, err, grains.ErrTooLarge)
			require.Equal(t, notExecuted, errors.Is(err, grains.ErrNotExecuted), err)
			require.IsType(t, new(grains.CallError), err)
			texts[err.Error()] = true
		}

		cycle := new(location.Schedule)
		cycle.Next = cycle
		// The bound of this value's size is over the limit, and its size is not.
		sparse := &location.Schedule{List: make([]time.Time, limit/4)}
		dense := &location.Schedule{ByName: map[string]time.Time{strings.Repeat("k", limit): {}}}

		distinct := 0
		f.everywhere(t, func(caller grains.Caller) {
			ctx := t.Context()
			probe := location.GetProbe(caller, 1)

			ran = 0
			require.NoError(t, probe.Upload(ctx, make([]byte, largestResult), nil))
			require.NoError(t, probe.Upload(ctx, nil, sparse))
			tooLarge(probe.Upload(ctx, nil, dense), true)
			tooLarge(probe.Upload(ctx, nil, cycle), true)

			data, err := probe.Download(ctx, largestResult)
			require.NoError(t, err)
			require.Len(t, data, largestResult)

			// The first size would fit into a message with its envelope, and the second would not.
			for _, size := range []int{largestResult + 1, 2 * limit} {
				tooLarge(probe.Upload(ctx, make([]byte, size), nil), true)
				tooLarge(probe.Remember(ctx, time.Time{}, make([]byte, size)), true)
				tooLarge(firstError(probe.Chunks(ctx, make([]byte, size), []int{1})), true)

				_, err = probe.Download(ctx, size)
				tooLarge(err, false)

				var lengths []int
				for chunk, err := range probe.Chunks(ctx, nil, []int{1, size, 1}) {
					lengths = append(lengths, len(chunk))
					if len(lengths) > 1 {
						tooLarge(err, false)
					}
				}
				require.Equal(t, []int{1, 0}, lengths)
			}
			require.Equal(t, 2, ran)

			if distinct == 0 {
				distinct = len(texts)
			}
			require.Len(t, texts, distinct, "an error has another text than for the first caller")
		})
	})
}
