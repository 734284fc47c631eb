package sagas

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

func TestNoPivotBeginsAfterTheSagasTimeout(t *testing.T) {
	hangs := func(ctx context.Context, _ grains.Caller, _ *Trip) error {
		<-ctx.Done()
		return ctx.Err()
	}

	succeedsLate := func(ctx context.Context, _ grains.Caller, _ *Trip) error {
		<-ctx.Done()
		return nil
	}

	isSlow := func(context.Context, grains.Caller, *Trip) error {
		time.Sleep(11 * time.Second)
		return nil
	}

	failsLate := func(context.Context, grains.Caller, *Trip) error {
		time.Sleep(11 * time.Second)
		return ErrSoldOut
	}

	for name, c := range map[string]struct {
		first   txn.StepOf[Trip]
		failsAt string
	}{
		"a Call with an Else is cut off":    {txn.Call(hangs, nil).Retry(1, time.Second).Else(fallBack), "first"},
		"a Call that would pause":           {txn.Call(hangs, nil).Retry(1, time.Second).PauseOnFailure(), "first"},
		"the last attempt of a plain Call":  {txn.Call(hangs, nil).Retry(1, time.Second), "first"},
		"a Step with an Else fails late":    {txn.Step(failsLate, nil).Else(fallBack), "first"},
		"a Call succeeds after its context": {txn.Call(succeedsLate, nil), "pay"},
		"a Step commits late":               {txn.Step(isSlow, nil), "pay"},
	} {
		t.Run(name, func(t *testing.T) {
			s := txn.Saga("s", c.first.Named("first"), payStep.Pivot()).Timeout(10 * time.Second)
			with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
				b.fails(b.start(s, "r", Trip{}), c.failsAt, txn.ErrTimeout)
				require.Empty(t, b.of("r"))
			})
		})
	}
}

func TestTheSagasTimeoutComesFirstAfterAnOutage(t *testing.T) {
	s := txn.Saga("s", okStep.Timeout(time.Minute).Else(fallBack), payStep.Pivot()).Timeout(2 * time.Minute)
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		run := b.start(s, "r", Trip{})
		require.True(t, b.status(run).Awaits)

		require.NoError(t, b.Stop(t.Context(), 0))
		time.Sleep(3 * time.Minute)
		b.Restart(0)
		b.Settle()

		b.fails(run, "approved", txn.ErrTimeout)
		require.Empty(t, b.of("r"))
	})
}
