package sagas

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn"
)

// Simulated time passes only while all wait for timers.
func TestARunWaitsForNoTimerOnAnySilo(t *testing.T) {
	with(t, 3, nil, func(t *testing.T, b *bench) {
		for silo := range 3 {
			time.Sleep(time.Second)
			began := time.Now()
			b.completes(b.start(Travel, b.idAt(silo, "travel", "a"), Trip{}), outcomes[""].made...)
			require.Zero(t, time.Since(began))
		}
	})
}

// A start takes its id for new, and the grain has nothing in memory that says otherwise.
func TestAStartFindsARunThatHasLeftMemory(t *testing.T) {
	with(t, 3, nil, func(t *testing.T, b *bench) {
		b.start(Travel, "finished", Trip{})
		b.start(Leave, "waits", Trip{})
		b.Advance(10 * time.Minute)
		b.start(Travel, "finished", Trip{Fails: "room"})
		run := b.start(Leave, "waits", Trip{Fails: "confirm"})
		require.NoError(t, Approved.Send(t.Context(), run, "Ann"))

		b.completes(run, "seat", "approve", "confirm")
		require.Equal(t, []string{"seat", "approve", "confirm"}, b.notes("waits"))
		b.ended("finished", "")
	})
}

// The tick that deletes the old run finds the record of the undone start in memory.
func TestAStartThatIsUndoneMakesNoStep(t *testing.T) {
	s := txn.Saga("s", txn.Step(seat, unseat)).Keep(2 * time.Second)
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		time.Sleep(5 * time.Second)
		run := b.start(s, "a", Trip{})
		b.completes(run, "seat")

		require.ErrorIs(t, txn.Atomic(t.Context(), b, func(ctx context.Context) error {
			require.NoError(t, run.Delete(ctx))
			require.NoError(t, run.Start(ctx, Trip{}))
			return errLost
		}), errLost)

		time.Sleep(3 * time.Second)
		_, err := run.Status(t.Context())
		require.ErrorIs(t, err, txn.ErrNoRun)
		require.Equal(t, []string{"seat"}, b.notes("a"))
	})
}
