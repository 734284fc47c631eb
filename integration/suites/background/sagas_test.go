package background

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

func kindsOf(saga txn.SagaOf[string]) []grains.Kind {
	hang := func(ctx context.Context, _ Call) error { return sleep(ctx, time.Hour) }
	return append(txn.SagaKinds(saga, wire.StringCodec[string](), nil), bodies{"Do": hang}.kinds()...)
}

func requirePhase(t *testing.T, run txn.Run[string], want txn.Phase) {
	t.Helper()
	s, err := run.Status(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, s.Phase, "%+v", s)
}

func TestAStepThatRunsOutOfTimeHasFailed(t *testing.T) {
	lapsed := fmt.Errorf("the offer has lapsed: %w", context.DeadlineExceeded)
	for name, test := range map[string]struct {
		do    txn.Action[string]
		tries int
	}{
		"it waits": {func(ctx context.Context, _ grains.Caller, _ *string) error { return sleep(ctx, time.Hour) }, 3},
		"it succeeds late": {func(context.Context, grains.Caller, *string) error {
			time.Sleep(3 * time.Second)
			return nil
		}, 3},
		"its grain is slow":   {func(ctx context.Context, c grains.Caller, key *string) error { return GetHand(c, *key).Do(ctx, "") }, 3},
		"its own time is up":  {func(context.Context, grains.Caller, *string) error { return lapsed }, 3},
		"that error is final": {func(context.Context, grains.Caller, *string) error { return txn.Final(lapsed) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var tries tally
				price := func(ctx context.Context, c grains.Caller, key *string) error {
					tries.add(*key)
					return test.do(ctx, c, key)
				}

				saga := txn.Saga("buy", txn.Step(price, nil).Named("price").Retry(3, time.Second).Timeout(2*time.Second))
				c := graintest.Start(t, 2, kindsOf(saga))
				for _, key := range hands {
					require.NoError(t, saga.At(c, key).Start(t.Context(), key))
				}

				time.Sleep(15 * time.Second)
				for _, key := range hands {
					requirePhase(t, saga.At(c, key), txn.Compensated)
					require.Equal(t, test.tries, tries.of(key))
				}
			})
		})
	}
}

func TestAStepWithoutRetryOutlivesAFewTimeouts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		price := func(ctx context.Context, _ grains.Caller, slow *string) error {
			if txn.TryOf(ctx).Failed < len(*slow) {
				return sleep(ctx, time.Hour)
			}
			return nil
		}

		saga := txn.Saga("buy", txn.Step(price, nil).Named("price").Timeout(time.Second))
		c := graintest.Start(t, 1, kindsOf(saga))
		require.NoError(t, saga.At(c, "four").Start(t.Context(), "1234"))
		require.NoError(t, saga.At(c, "five").Start(t.Context(), "12345"))
		time.Sleep(25 * time.Second)
		requirePhase(t, saga.At(c, "four"), txn.Completed)
		requirePhase(t, saga.At(c, "five"), txn.Compensated)
	})
}

// The data say what each try does. Only timeouts count, of whichever context, and the fifth fails the run.
func TestAStepWithoutRetryCountsItsTimeoutsAlone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		price := func(ctx context.Context, _ grains.Caller, script *string) error {
			switch (*script + ".")[txn.TryOf(ctx).Failed] {
			case 'o':
				own, cancel := context.WithTimeout(ctx, time.Millisecond)
				defer cancel()
				return sleep(own, time.Hour)
			case 'c':
				return context.Canceled
			case 't':
				return sleep(ctx, time.Hour)
			case 'p':
				panic("no failure of the step")
			case 'e':
				return errBroken
			}

			return nil
		}

		saga := txn.Saga("buy", txn.Step(price, nil).Named("price").Timeout(time.Second))
		c := graintest.Start(t, 1, kindsOf(saga))
		want := map[string]txn.Phase{
			"oooo": txn.Completed, "c": txn.Completed, "ppppt": txn.Completed, "ppppo": txn.Completed,
			"ooooo": txn.Compensated, "otcto": txn.Compensated, "te": txn.Compensated,
		}

		for script := range want {
			require.NoError(t, saga.At(c, script).Start(t.Context(), script))
		}

		time.Sleep(40 * time.Second)
		for script, phase := range want {
			requirePhase(t, saga.At(c, script), phase)
		}
	})
}

// The tick of Resume neither waits for the call nor fails, and the run keeps a reminder.
func TestATickDuringACallComesAgainLater(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var tries, ticks tally
		ask := func(ctx context.Context, _ grains.Caller, _ *string) error {
			if tries.add("") == 1 {
				return sleep(ctx, time.Hour)
			}
			return nil
		}

		count := func(ctx context.Context, call wire.CallInfo, next func(context.Context) error) error {
			ticks.add(call.Method + " began")
			err := next(ctx)
			ticks.add(fmt.Sprint(call.Method, " returned ", err))
			return err
		}

		saga := txn.Saga("buy", txn.Call(ask, nil).Named("ask").Timeout(2*time.Hour))
		c := graintest.StartWith(t, graintest.Config{Grains: kindsOf(saga), Incoming: []grains.Interceptor{count}})
		run := saga.At(c, "a")
		require.NoError(t, run.Start(t.Context(), ""))

		for range 3 {
			time.Sleep(time.Second)
			require.NoError(t, run.Resume(t.Context()))
		}

		time.Sleep(5 * time.Second)
		require.Equal(t, 1, ticks.of("Advance began")-ticks.of("Advance returned <nil>"))
		c.Kill(0)
		c.Restart(0)
		time.Sleep(20 * time.Second)
		requirePhase(t, run, txn.Completed)
		require.Equal(t, 2, tries.of(""))
	})
}

func TestACallOfASagaMayTakeDays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var tries tally
		wait := func(ctx context.Context, _ grains.Caller, _ *string) error {
			tries.add("")
			return sleep(ctx, 30*time.Hour)
		}

		saga := txn.Saga("buy", txn.Call(wait, nil).Named("wait").Timeout(48*time.Hour))
		c := graintest.Start(t, 1, kindsOf(saga))
		require.NoError(t, saga.At(c, "a").Start(t.Context(), ""))
		c.Advance(31 * time.Hour)
		requirePhase(t, saga.At(c, "a"), txn.Completed)
		require.Equal(t, 1, tries.of(""))
	})
}

// More runs wait than their method has places, and than the silo has room for calls.
func TestRunsThatWaitHoldUpNoOther(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ask := func(ctx context.Context, _ grains.Caller, how *string) error {
			if *how == "quick" {
				return nil
			}
			return sleep(ctx, time.Hour)
		}

		undo := func(context.Context, grains.Caller, *string) error { return nil }
		saga := txn.Saga("buy", txn.Call(ask, undo).Named("ask").Timeout(time.Hour))
		c := graintest.StartWith(t, graintest.Config{Calls: 1000, Grains: kindsOf(saga)})
		for i := range 4100 {
			require.NoError(t, saga.At(c.Silo(0), fmt.Sprint(i)).Start(t.Context(), ""))
		}

		require.NoError(t, saga.At(c, "0").Resume(t.Context())) // the Cancel replaces a reminder whose tick has ended
		time.Sleep(200 * time.Millisecond)
		require.NoError(t, saga.At(c, "0").Cancel(t.Context()))
		require.NoError(t, saga.At(c, "quick").Start(t.Context(), "quick"))
		time.Sleep(time.Second)
		requirePhase(t, saga.At(c, "0"), txn.Compensated)
		time.Sleep(5 * time.Second)
		requirePhase(t, saga.At(c, "quick"), txn.Completed)
		c.Kill(0)
	})
}
