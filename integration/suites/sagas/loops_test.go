package sagas

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

func fewerThan(n int) func(*Trip) bool { return func(t *Trip) bool { return len(t.Made) < n } }

func TestOnlyTheLastRoundIsCompensated(t *testing.T) {
	s := txn.Saga("s", seatStep, payStep, roomStep.BackTo("pay", fewerThan(7)), txn.Step(confirm, nil))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		b.fails(b.start(s, "r", Trip{Fails: "confirm"}), "confirm", ErrSoldOut,
			"seat", "pay", "room", "pay", "room", "pay", "room", "unroom", "refund", "unseat")
		require.Equal(t, []string{"pay", "pay", "pay", "refund"}, b.of("r"), "each round has its own key")
	})
}

func TestNestedLoops(t *testing.T) {
	var rounds []int
	inner := func(ctx context.Context, c grains.Caller, t *Trip) error {
		rounds = append(rounds, txn.TryOf(ctx).Round)
		return pay(ctx, c, t)
	}

	s := txn.Saga("s", seatStep,
		txn.Call(inner, nil).Named("pay").BackTo("pay", func(t *Trip) bool { return len(t.Made)%3 != 0 }),
		roomStep.If(func(*Trip) bool { return false }).BackTo("seat", fewerThan(6)))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		b.completes(b.start(s, "r", Trip{}), "seat", "pay", "pay", "seat", "pay", "pay")
		require.Len(t, b.of("r"), 4)
		require.Equal(t, []int{1, 2, 3, 4}, rounds)
	})
}

func TestASignalCountsOnlyForItsRound(t *testing.T) {
	s := txn.Saga("s", okStep.Timeout(time.Hour).Else(fallBack).BackTo("approved", fewerThan(3)))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		ctx := t.Context()
		run := b.start(s, "r", Trip{})
		send := func(round int) error { return Approved.InRound(round).Send(ctx, run, "ada") }
		require.ErrorIs(t, Approved.Send(ctx, run, "ada"), txn.ErrRound)
		require.ErrorIs(t, send(2), txn.ErrRound)
		require.NoError(t, send(1))
		require.Equal(t, 2, b.status(run).Round)
		require.NoError(t, send(1))
		require.Equal(t, 2, b.status(run).Round)

		b.Advance(61 * time.Minute)
		require.ErrorIs(t, send(2), txn.ErrTooLate)
		page, err := s.List(ctx, b, txn.Unfinished, "", 1)
		require.NoError(t, err)
		require.Equal(t, 3, page.Runs[0].Round)
		require.NoError(t, send(3))

		b.completes(run, "approve", "else", "approve")
		require.NoError(t, send(3))
	})
}

func TestAnEndlessLoopOfStepsCanBeCancelled(t *testing.T) {
	slow := func(context.Context, grains.Caller, *Trip) error {
		time.Sleep(10 * time.Millisecond)
		return nil
	}

	s := txn.Saga("s", seatStep, txn.Step(slow, nil).Named("slow").BackTo("slow", fewerThan(2)))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		run := b.start(s, "r", Trip{})
		require.Greater(t, b.status(run).Round, 1)
		require.NoError(t, run.Cancel(t.Context()))
		b.fails(run, "slow", txn.ErrCancelled, "seat", "unseat")
	})
}

func TestALoopIsAPartOfTheVersion(t *testing.T) {
	looping := txn.Saga("s", payStep, okStep.BackTo("pay", fewerThan(6)))
	with(t, 1, sagas{looping}, func(t *testing.T, b *bench) {
		ctx := t.Context()
		run := b.start(looping, "r", Trip{})
		require.NoError(t, Approved.InRound(1).Send(ctx, run, ""))
		require.Equal(t, 2, b.status(run).Round)
		b.upgrade(0, txn.Saga("s", payStep, okStep))
		require.Contains(t, b.status(run).Problem, "has other steps")
		require.ErrorIs(t, Approved.Send(ctx, run, ""), txn.ErrRound)

		b.upgrade(0, txn.Saga("s", payStep, okStep, roomStep.BackTo("pay", fewerThan(8))).Version(2).Moves(1, nil))
		require.NoError(t, Approved.InRound(2).Send(ctx, run, ""))
		require.Equal(t, 3, b.status(run).Round)
		require.NoError(t, errors.Join(Approved.InRound(2).Send(ctx, run, ""), Approved.InRound(3).Send(ctx, run, "")))
		b.completes(run, "pay", "approve", "pay", "approve", "room", "pay", "approve", "room")
		require.Len(t, b.of("r"), 3)
	})
}

func TestAStepKnowsTheRoundOfASignalInAnInnerLoop(t *testing.T) {
	var rounds []int
	ask := func(ctx context.Context, _ grains.Caller, _ *Trip) error {
		rounds = append(rounds, Approved.Round(ctx))
		return nil
	}

	awaitStep := okStep.Timeout(time.Second).Else(fallBack).BackTo("approved", func(t *Trip) bool { return len(t.Made)%3 != 2 })
	s := txn.Saga("s", txn.Call(ask, nil).Named("ask"), awaitStep, seatStep.BackTo("ask", fewerThan(6)))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		b.completes(b.start(s, "r", Trip{}), "else", "else", "seat", "else", "else", "seat")
		require.Equal(t, []int{1, 3}, rounds)
	})
}

func TestAMovedRunStaysInALoopThatHasLostItsLastStep(t *testing.T) {
	first := txn.Saga("s", payStep, roomStep.After(time.Hour).BackTo("pay", fewerThan(5)), seatStep)
	second := txn.Saga("s", payStep.BackTo("pay", fewerThan(5)), seatStep).Version(2).Moves(1, nil)
	with(t, 1, sagas{first}, func(t *testing.T, b *bench) {
		run := b.start(first, "r", Trip{})
		b.Advance(90 * time.Minute)
		b.upgrade(0, second)
		b.Advance(time.Hour)

		b.completes(run, "pay", "room", "pay", "pay", "pay", "seat")
		require.Len(t, b.of("r"), 4, "each round has its own key")
	})
}
