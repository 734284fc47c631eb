package sagas

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

func fallBack(t *Trip, cause error) { t.Made, t.Note = append(t.Made, "else"), cause.Error() }

func TestElse(t *testing.T) {
	confirmStep := txn.Step(confirm, nil)
	s := txn.Saga("s", seatStep.Else(fallBack), payStep.Retry(2, time.Second).Else(fallBack), roomStep, confirmStep)
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		b.completes(b.start(s, "step", Trip{Fails: "seat"}), "else", "pay", "room", "confirm")
		require.Equal(t, []string{"room", "confirm"}, b.notes("step"), "the failed step has committed nothing")
		b.completes(b.start(s, "final", Trip{Fails: "pay"}), "seat", "else", "room", "confirm")

		b.loses("pay")
		run := b.start(s, "spent", Trip{Fails: "room"})
		b.fails(run, "room", ErrSoldOut, "seat", "else", "refund", "unseat")
		require.Equal(t, []int{1}, b.pauses("spent", "pay"))
		data, _ := b.wait(run)
		require.Contains(t, data.Note, errLost.Error())
	})
}

func TestElseOfAnAwait(t *testing.T) {
	awaitStep := okStep.Timeout(time.Hour).Else(fallBack)
	before := txn.Saga("before", seatStep, awaitStep, roomStep.After(time.Hour))
	after := txn.Saga("after", seatStep.Pivot(), awaitStep, payStep.Retry(1, time.Second).Else(fallBack))
	without := txn.Saga("without", seatStep.Pivot(), okStep.Timeout(time.Hour))
	bounded := txn.Saga("bounded", seatStep, awaitStep).Timeout(time.Minute)
	with(t, 3, sagas{before, after, without, bounded}, func(t *testing.T, b *bench) {
		b.loses("pay")
		var runs []txn.Run[Trip]
		for i, s := range (sagas{before, after, without, bounded}) {
			runs = append(runs, b.start(s, string(rune('a'+i)), Trip{}))
		}

		b.Advance(90 * time.Minute)
		require.ErrorIs(t, Approved.Send(t.Context(), runs[0], "late"), txn.ErrTooLate)
		b.Advance(time.Hour)
		b.completes(runs[0], "seat", "else", "room")
		b.completes(runs[1], "seat", "else", "else")
		require.True(t, b.status(runs[2]).Awaits, "without Else, the timeout does not apply after a pivot")

		b.fails(runs[3], "approved", txn.ErrTimeout, "seat", "unseat")
	})
}

func TestARunPausesIfItsElsePanics(t *testing.T) {
	s := txn.Saga("s", seatStep.Else(func(*Trip, error) { panic("no fallback") }), roomStep)
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		run := b.start(s, "r", Trip{Fails: "seat"})
		status := b.status(run)
		require.True(t, status.Paused)
		require.Contains(t, status.Problem, "no fallback")
		require.NoError(t, errors.Join(run.Repair(t.Context(), Trip{}), run.Resume(t.Context())))
		b.completes(run, "seat", "room")
	})
}

// thrice returns an action that calls do three times, an hour apart.
func thrice(do txn.Action[Trip]) txn.Action[Trip] {
	return func(ctx context.Context, c grains.Caller, t *Trip) error {
		if err := do(ctx, c, t); err != nil {
			return err
		}

		t.Note += "."
		if len(t.Note)%3 != 0 {
			return errors.Join(errors.New("wrapped"), txn.Later(time.Now().Add(time.Hour)))
		}

		return nil
	}
}

func TestLater(t *testing.T) {
	s := txn.Saga("s", txn.Step(thrice(seat), unseat).Named("seat"), txn.Call(thrice(pay), thrice(refund)).Named("pay"), roomStep)
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		run := b.start(s, "r", Trip{Fails: "room"})
		cancelled := b.start(s, "cancelled", Trip{})
		status := b.status(run)
		require.Equal(t, "time", status.WaitsFor())
		require.Zero(t, status.Tries)
		require.NoError(t, cancelled.Resume(t.Context()))
		require.Equal(t, "seat", b.status(cancelled).Step)
		require.NoError(t, cancelled.Cancel(t.Context()))

		b.fails(cancelled, "seat", txn.ErrCancelled, "seat", "seat", "unseat")

		b.Kill(b.holder("saga:s", "r"))
		b.Advance(7 * time.Hour)
		b.fails(run, "room", ErrSoldOut, "seat", "seat", "seat", "pay", "pay", "pay", "refund", "refund", "refund", "unseat")
		require.Equal(t, []string{"seat", "seat", "seat", "unseat"}, b.notes("r"))
		require.Equal(t, []string{"pay", "refund"}, b.of("r"), "the key stays")
		require.Equal(t, []int{3600, 3600}, b.pauses("r", "pay"))
	})
}

func TestRepair(t *testing.T) {
	picky := func(ctx context.Context, c grains.Caller, t *Trip, by string) error {
		if by == "nobody" {
			return ErrDeclined
		}
		return approve(ctx, c, t, by)
	}

	s := txn.Saga("s", seatStep, txn.Await(Approved, picky, nil).Timeout(time.Hour).PauseOnFailure(), roomStep.Pivot(), payStep.PauseOnFailure())
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		ctx := t.Context()
		run := b.start(s, "r", Trip{Fails: "pay"})
		cancelled := b.start(s, "cancelled", Trip{})
		require.ErrorIs(t, run.Repair(ctx, Trip{}), txn.ErrNotPaused)
		require.ErrorIs(t, Approved.Repair(ctx, run, "ada"), txn.ErrNotPaused)

		b.Advance(2 * time.Hour)
		require.ElementsMatch(t, []string{"r", "cancelled"}, b.listed(s, txn.Stuck))
		require.NoError(t, cancelled.Cancel(ctx))
		b.fails(cancelled, "approved", txn.ErrCancelled, "seat", "unseat")

		require.NoError(t, run.Resume(ctx))
		b.Advance(50 * time.Minute)
		require.Equal(t, "signal", b.status(run).WaitsFor(), "the timeout has begun again")
		require.NoError(t, Approved.Send(ctx, run, "nobody"))
		require.Equal(t, "repair", b.status(run).WaitsFor())
		require.ErrorIs(t, Approved.InRound(2).Repair(ctx, run, "ada"), txn.ErrRound)
		require.NoError(t, errors.Join(Approved.Repair(ctx, run, "ada"), run.Resume(ctx)))

		b.Advance(24 * time.Hour)
		status := b.status(run)
		require.Equal(t, []any{"pay", true, true}, []any{status.Step, status.Paused, status.Stuck})
		require.Empty(t, b.pauses("r", "pay"), "a paused run makes no attempt")

		data, err := run.Data(ctx)
		require.NoError(t, err)
		data.Fails = ""
		require.NoError(t, run.Repair(ctx, data))
		require.True(t, b.status(run).Paused)
		require.NoError(t, run.Resume(ctx))

		b.completes(run, "seat", "approve", "room", "pay")
		require.Equal(t, []string{"pay"}, b.of("r"), "the key stays")
	})
}

func TestAPivotThatHasReturnedLaterStaysThePivot(t *testing.T) {
	pivot := txn.Step(thrice(room), nil).Named("room").Pivot()
	old := txn.Saga("s", seatStep, pivot)
	with(t, 1, sagas{old}, func(t *testing.T, b *bench) {
		run := b.start(old, "r", Trip{})
		require.True(t, b.status(run).ReachedPivot)
		b.upgrade(0, txn.Saga("s", seatStep, payStep, pivot).Version(2).Moves(1, nil))
		b.Advance(3 * time.Hour)
		b.completes(run, "seat", "room", "room", "room", "pay")
	})
}

func TestReadingAnAbandonedRunDoesNotKeepItsCallAlive(t *testing.T) {
	s := txn.Saga("s", payStep.Timeout(time.Hour))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		g := b.gauge("pay", time.Hour)
		for i := range 10 {
			run := b.start(s, fmt.Sprint(i), Trip{})
			b.status(run)
			require.NoError(t, run.Abandon(t.Context()))
			_, err := run.Status(t.Context())
			require.NoError(t, err)
			time.Sleep(time.Second)
		}

		require.Equal(t, 1, g.most)
	})
}
