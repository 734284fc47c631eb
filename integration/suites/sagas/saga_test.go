package sagas

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

type sagas = []txn.SagaOf[Trip]

func TestEachStepThatFailsHasThoseBeforeItCompensated(t *testing.T) {
	with(t, 3, nil, func(t *testing.T, b *bench) {
		for fails := range outcomes {
			b.start(Travel, "at "+fails, Trip{Fails: fails})
		}

		time.Sleep(time.Second)
		for fails := range outcomes {
			b.ended("at "+fails, fails)
		}

		s := b.status(Travel.At(b, "at room"))
		require.Equal(t, txn.Compensated, s.Phase)
		require.Equal(t, "room: sold out", s.Cause)
	})
}

func TestARunStartsOnceAndWithItsBlock(t *testing.T) {
	with(t, 1, nil, func(t *testing.T, b *bench) {
		ctx := t.Context()
		run := Travel.At(b, "a")
		inTxn := func(end error) error {
			return txn.Atomic(ctx, b, func(ctx context.Context) error {
				require.NoError(t, run.Start(ctx, Trip{}))
				_, err := run.Wait(ctx)
				require.ErrorIs(t, err, txn.ErrWaitInBlock)

				time.Sleep(time.Second)
				require.Empty(t, b.of("a"), "nothing leaves before the commit")
				return end
			})
		}
		require.ErrorIs(t, inTxn(errLost), errLost)

		_, err := run.Wait(ctx)
		require.ErrorIs(t, err, txn.ErrNoRun)
		require.ErrorIs(t, run.Cancel(ctx), txn.ErrNoRun)

		require.NoError(t, inTxn(nil))
		for range 2 {
			b.start(Travel, "a", Trip{Fails: "room"})
			time.Sleep(time.Second)
		}

		b.ended("a", "")
		require.ErrorIs(t, run.Cancel(ctx), txn.ErrTooLate)
		require.ErrorIs(t, run.Abandon(ctx), txn.ErrTooLate)
	})
}

func TestACallWhoseAnswersAreLostIsCompensated(t *testing.T) {
	s := txn.Saga("s", txn.Step(seat, unseat), txn.Call(pay, refund).Retry(4, 2*time.Second).Timeout(5*time.Second))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		b.answer(func(ctx context.Context, run, what string) error {
			switch {
			case what != "pay":
				return nil
			case run == "lost":
				return errLost
			case run == "slow":
				<-ctx.Done()
				return ctx.Err()
			}

			time.Sleep(20 * time.Second) // deaf
			return nil
		})

		lost := b.start(s, "lost", Trip{})
		slow := b.start(s, "slow", Trip{})
		deaf := b.start(s, "deaf", Trip{})
		for _, run := range []txn.Run[Trip]{lost, slow, deaf} {
			b.fails(run, "pay", nil, "seat", "refund", "unseat")
			require.Equal(t, []string{"pay", "refund"}, b.of(b.status(run).ID), "all tries have one key")
		}

		require.Equal(t, []int{2, 4, 8}, b.pauses("lost", "pay"))
		require.Equal(t, []int{7, 9, 13}, b.pauses("slow", "pay"))
		_, err := b.wait(slow)
		require.ErrorContains(t, err, "deadline exceeded")
		require.NotErrorIs(t, err, context.DeadlineExceeded, "it was not the wait that has timed out")

		time.Sleep(20 * time.Second)
	})
}

func TestStuckRunsAreListedResumedCancelledAndAbandoned(t *testing.T) {
	with(t, 1, nil, func(t *testing.T, b *bench) {
		ctx := t.Context()
		b.loses("pay", "refund")
		var runs []txn.Run[Trip]
		for _, id := range []string{"resumed", "cancelled", "abandoned"} {
			runs = append(runs, b.start(Travel, id, Trip{}))
			time.Sleep(time.Millisecond)
		}

		resumed := runs[0]
		cancelled := runs[1]
		abandoned := runs[2]
		require.Equal(t, []string{"resumed", "cancelled", "abandoned"}, b.listed(Travel, txn.Unfinished))
		require.Empty(t, b.listed(Travel, txn.Stuck))
		require.NoError(t, abandoned.Cancel(ctx))

		time.Sleep(20 * time.Second)
		require.Equal(t, []string{"resumed", "cancelled", "abandoned"}, b.listed(Travel, txn.Stuck))
		require.Len(t, b.listed(Travel, txn.Unfinished), 3)

		s := b.status(abandoned)
		require.Equal(t, txn.Status{
			ID: "abandoned", Version: 1, Phase: txn.Compensating, Step: "pay", Tries: 5, Stuck: true, Problem: errLost.Error(),
			Cause: "pay: the run was cancelled", Started: s.Started, Wakes: s.Wakes,
		}, s)

		require.WithinDuration(t, time.Now().Add(9*time.Second), s.Wakes, time.Second)

		b.loses()
		require.NoError(t, abandoned.Abandon(ctx))
		require.Equal(t, []string{"seat", "pay"}, b.status(abandoned).Uncompensated)
		require.NoError(t, cancelled.Cancel(ctx))
		require.Equal(t, txn.Compensated, b.status(cancelled).Phase)
		require.NoError(t, resumed.Resume(ctx))
		require.Equal(t, txn.Completed, b.status(resumed).Phase)

		b.fails(abandoned, "pay", txn.ErrAbandoned, "seat")
		b.fails(cancelled, "pay", txn.ErrCancelled, "seat", "refund", "unseat")
		require.Empty(t, b.listed(Travel, txn.Unfinished))
		require.Equal(t, []string{"resumed", "cancelled", "abandoned"}, b.listed(Travel, txn.Finished))
	})
}

func TestCancelEndsACallThatIsUnderWay(t *testing.T) {
	with(t, 1, nil, func(t *testing.T, b *bench) {
		b.answer(func(ctx context.Context, _, what string) error {
			if what == "pay" {
				<-ctx.Done() // and then it succeeds
			}
			return nil
		})

		run := b.start(Travel, "a", Trip{})
		require.Equal(t, "pay", b.status(run).Step, "the run answers while it calls")
		require.NoError(t, run.Cancel(t.Context()))
		require.Equal(t, txn.Compensated, b.status(run).Phase)

		b.fails(run, "pay", txn.ErrCancelled, "seat", "refund", "unseat")
		require.Equal(t, []string{"pay", "refund"}, b.of("a"))
	})
}

func TestARunThatIsStartedAnewEndsTheOldCall(t *testing.T) {
	s := txn.Saga("s", payStep.After(5*time.Second).Timeout(time.Hour))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		calls := make(chan context.Context, 1)
		b.answer(func(ctx context.Context, _, _ string) error {
			calls <- ctx
			<-ctx.Done()
			return ctx.Err()
		})

		run := b.start(s, "a", Trip{})
		call := <-calls
		require.NoError(t, txn.Atomic(t.Context(), b, func(ctx context.Context) error {
			return errors.Join(run.Abandon(ctx), run.Delete(ctx), run.Start(ctx, Trip{}))
		}))
		time.Sleep(time.Second)
		require.ErrorIs(t, call.Err(), context.Canceled)
	})
}

func TestARunIsNotCompensatedAfterItsPivot(t *testing.T) {
	s := txn.Saga("s", txn.Step(seat, unseat), txn.Call(pay, refund).Pivot(), txn.Step(room, unroom)).Timeout(2 * time.Second)
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		b.fails(b.start(s, "declined", Trip{Fails: "pay"}), "pay", ErrDeclined, "seat", "refund", "unseat")
		b.loses("pay")
		run := b.start(s, "a", Trip{Fails: "room"})
		require.Equal(t, "pay", b.status(run).Step)
		require.ErrorIs(t, run.Cancel(t.Context()), txn.ErrTooLate)

		b.loses()
		time.Sleep(20 * time.Second)
		now := b.status(run)
		require.Equal(t, []any{txn.Running, "room", true}, []any{now.Phase, now.Step, now.Stuck})
		require.Equal(t, []string{"seat"}, b.notes("a"))
		require.Equal(t, []string{"pay"}, b.of("a"))
	})
}

func TestSignals(t *testing.T) {
	timed := txn.Saga("timed", txn.Step(seat, unseat), txn.Await(Approved, approve, nil).Timeout(10*time.Second))
	late := txn.Saga("late", txn.Step(seat, unseat).After(5*time.Second), txn.Await(Approved, approve, nil)).Timeout(10 * time.Second)
	with(t, 1, sagas{timed, late}, func(t *testing.T, b *bench) {
		ctx := t.Context()
		run := b.start(Leave, "a", Trip{})
		require.True(t, b.status(run).Awaits)
		require.ErrorIs(t, txn.Atomic(ctx, b, func(ctx context.Context) error {
			return errors.Join(Approved.Send(ctx, run, "undone"), errLost)
		}), errLost)
		require.True(t, b.status(run).Awaits)

		for _, by := range []string{"ada", "bob"} {
			require.NoError(t, Approved.Send(ctx, run, by))
			b.completes(run, "seat", "approve", "confirm")
		}

		data, err := run.Data(ctx)
		require.NoError(t, err)
		require.Equal(t, "ada", data.Note)

		early := b.start(late, "early", Trip{})
		never := b.start(timed, "never", Trip{})
		overdue := b.start(late, "overdue", Trip{})
		began := time.Now()
		require.NoError(t, Approved.Send(ctx, early, ""))
		b.completes(early, "seat", "approve")
		require.Equal(t, 5*time.Second, time.Since(began).Round(time.Second))

		b.fails(never, "approved", txn.ErrTimeout, "seat", "unseat")
		b.fails(overdue, "approved", txn.ErrTimeout, "seat", "unseat")
		require.Equal(t, 10*time.Second, time.Since(began).Round(time.Second))
		require.ErrorIs(t, Approved.Send(ctx, never, "ada"), txn.ErrTooLate)
		require.ErrorIs(t, Approved.Send(ctx, Leave.At(b, "nobody"), "ada"), txn.ErrNoRun)
		require.ErrorIs(t, Approved.Send(ctx, Travel.At(b, "a"), "ada"), txn.ErrNoSignal)
	})
}

// The silo is down for most of the days, because an idle one costs time even when that is simulated.
func TestARunSleepsForDaysAndIsForgottenInTheEnd(t *testing.T) {
	const day = 24 * time.Hour
	s := txn.Saga("s", txn.Step(seat, nil), txn.Call(pay, refund).After(3*day), txn.Step(room, nil).If(func(t *Trip) bool { return t.Insured }),
		txn.Step(confirm, nil).At(func(t *Trip) time.Time {
			at, _ := time.Parse(time.RFC3339, t.Note)
			return at
		}))

	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		ctx := t.Context()
		began := time.Now()
		until := func(d time.Duration) {
			b.Kill(0)
			require.NoError(t, b.Close()) // the client would look for silos all the time
			time.Sleep(time.Until(began.Add(d)))
			b.Restart(0)
			time.Sleep(5 * time.Second)
		}

		at := func(id string) txn.Run[Trip] { return s.At(b.Silo(0), id) }
		require.NoError(t, at("a").Start(ctx, Trip{Note: began.Add(5 * day).Format(time.RFC3339)}))
		b.start(s, "cancelled", Trip{})
		require.WithinDuration(t, began.Add(3*day), b.status(at("a")).Wakes, time.Second)
		require.NoError(t, at("cancelled").Cancel(ctx))
		b.fails(at("cancelled"), "pay", txn.ErrCancelled, "seat")
		require.Empty(t, b.of("cancelled"), "a call that has not begun is not compensated")

		until(3*day - time.Minute)
		require.Empty(t, b.of("a"))
		time.Sleep(time.Minute)
		require.Equal(t, []string{"pay"}, b.of("a"))
		require.Equal(t, "confirm", b.status(at("a")).Step)

		until(5 * day)
		b.completes(at("a"), "seat", "pay", "confirm")

		until(6*day + time.Minute)
		_, err := at("a").Status(ctx)
		require.ErrorIs(t, err, txn.ErrNoRun)

		page, err := s.List(ctx, b.Silo(0), txn.Finished, "", 10)
		require.NoError(t, err)
		require.Zero(t, page.Total)
	})
}

func TestAForgottenIDStartsARunWithNewKeys(t *testing.T) {
	s := txn.Saga("s", txn.Call(pay, nil)).Keep(2 * time.Second)
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		for range 2 {
			b.completes(b.start(s, "a", Trip{}), "pay")
			require.Equal(t, []string{"a"}, b.listed(s, txn.Finished))
			time.Sleep(time.Second)
			require.Empty(t, b.listed(s, txn.Finished))
		}

		require.Equal(t, []string{"pay", "pay"}, b.of("a"))
	})
}

func TestStepsGetTheValuesOfTheStartAndSurvivePanics(t *testing.T) {
	tenant := grains.NewValue[string]("sagas.tenant")
	var tries atomic.Int64
	shaky := func(ctx context.Context, c grains.Caller, t *Trip) error {
		try := txn.TryOf(ctx)
		tries.Add(1)
		if try.Failed == 0 {
			panic("at first")
		}

		t.Made = append(t.Made, fmt.Sprint(tenant.Of(ctx), " ", try.Saga, " ", try.Step))
		return nil
	}

	child := func(ctx context.Context, c grains.Caller, _ *Trip) error {
		return Travel.At(c, "child").Start(ctx, Trip{})
	}
	large := func(_ context.Context, _ grains.Caller, t *Trip) error {
		t.Note = strings.Repeat("x", 300<<10)
		return nil
	}

	s := txn.Saga("s", txn.Step(shaky, nil).Named("one"), txn.Call(shaky, nil).Named("two"),
		txn.Step(child, nil).Named("child"), txn.Call(large, nil).Named("large"))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		run := s.At(b, "a")
		require.NoError(t, run.Start(tenant.With(t.Context(), "acme"), Trip{}))
		require.Equal(t, "panic: at first", b.status(run).Problem)

		b.fails(run, "large", nil, "acme s one", "acme s two")
		require.Contains(t, b.status(run).Cause, "keep large things in a grain")
		require.EqualValues(t, 4, tries.Load())

		b.ended("child", "")
	})
}

func TestWrongRequestsAreRefused(t *testing.T) {
	with(t, 1, nil, func(t *testing.T, b *bench) {
		ctx := t.Context()
		require.ErrorIs(t, Travel.At(b, "").Start(ctx, Trip{}), txn.ErrRunLimit)
		require.ErrorIs(t, Travel.At(b, strings.Repeat("x", 257)).Start(ctx, Trip{}), txn.ErrRunLimit)
		require.ErrorIs(t, Travel.At(b, "a").Start(ctx, Trip{Note: strings.Repeat("x", 300<<10)}), txn.ErrRunLimit)
		require.ErrorIs(t, Approved.Send(ctx, b.start(Leave, "a", Trip{}), strings.Repeat("x", 300<<10)), txn.ErrRunLimit)
		require.ErrorIs(t, txn.Saga[Trip]("other").At(b, "a").Start(ctx, Trip{}), grains.ErrNoSuchKind)
		require.ErrorIs(t, txn.Saga[int]("travel").At(b, "a").Start(ctx, 1), grains.ErrIncompatible)

		for _, size := range []int{-1, 0, 1001} {
			_, err := Travel.List(ctx, b, txn.Stuck, "", size)
			require.ErrorIs(t, err, txn.ErrRunLimit)
		}

		_, err := Travel.List(ctx, b, txn.Stuck, "page two", 1)
		require.ErrorIs(t, err, txn.ErrRunLimit)
	})
}

func TestASiloRefusesAWrongDeclaration(t *testing.T) {
	one := txn.Step(seat, nil)
	for says, s := range map[string]txn.SagaOf[Trip]{
		"the name of a saga":          txn.Saga("a b", one),
		"has no step":                 txn.Saga[Trip]("s"),
		"its function is nil":         txn.Saga("s", txn.Step(nil, unseat)),
		"another step is called seat": txn.Saga("s", one, one),
		"a function literal":          txn.Saga("s", txn.Call(func(context.Context, grains.Caller, *Trip) error { return nil }, nil)),
		"Retry(3, 0s)":                txn.Saga("s", one.Retry(3, 0)),
		"Timeout(0s)":                 txn.Saga("s", one.Timeout(0)),
		"Keep(0s)":                    txn.Saga("s", one).Keep(0),
		"Finishes(1)":                 txn.Saga("s", one).Finishes(1, one),
		"Moves(3)":                    txn.Saga("s", one).Version(2).Moves(3, nil),
		"no signal approved":          txn.Saga("s", txn.Await(Approved, approve, nil)),
	} {
		_, err := silo.Start(t.Context(), silo.Config{Grains: txn.SagaKinds(s, codecTrip, nil), Logger: slog.New(slog.DiscardHandler)})
		require.ErrorAs(t, err, new(*silo.ConfigError))
		require.ErrorContains(t, err, says)
	}
}

func TestADeviceStartsARunIfItMay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Grains: Grains(newWorld()), Authorize: func(_ context.Context, call grains.Call) error {
			if call.Grain.String() == "saga:leave/"+call.Principal && slices.Contains([]string{"Start", "Signal", "Wait"}, call.Method) {
				return nil
			}
			return errors.New("not yours")
		}})

		ctx := t.Context()
		phone := c.Device("alice")
		online, err := phone.Online(ctx)
		require.NoError(t, err)
		run := Leave.At(online, "alice")
		require.NoError(t, run.Start(ctx, Trip{Fails: "confirm"}))
		require.ErrorIs(t, run.Abandon(ctx), grains.ErrDenied)
		require.ErrorIs(t, Leave.At(online, "bob").Start(ctx, Trip{}), grains.ErrDenied)

		_, err = Leave.List(ctx, online, txn.Unfinished, "", 1)
		require.ErrorIs(t, err, grains.ErrDenied)
		time.AfterFunc(45*time.Second, func() { assert.NoError(t, Approved.Send(ctx, run, "ada")) }) // later than one call may take
		_, err = run.Wait(ctx)
		require.ErrorIs(t, err, ErrSoldOut)
	})
}

// The money may be gone, and nothing can bring it back. So the seat must not be released.
func TestAPivotWithoutACompensationIsNotGivenUp(t *testing.T) {
	s := txn.Saga("s", txn.Step(seat, unseat), txn.Call(pay, nil).Pivot().Retry(2, time.Second))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		b.loses("pay")
		run := b.start(s, "a", Trip{})
		time.Sleep(10 * time.Minute) // simulated
		require.Equal(t, txn.Running, b.status(run).Phase)
	})
}

func TestAPivotThatLeavesTooMuchDataIsNotGivenUp(t *testing.T) {
	wordy := txn.Call(func(ctx context.Context, c grains.Caller, t *Trip) error {
		t.Note = strings.Repeat("x", 300<<10)
		return pay(ctx, c, t)
	}, nil).Named("pay")

	plain := txn.Saga("plain", seatStep, wordy)
	pivot := txn.Saga("pivot", seatStep, wordy.Pivot())
	with(t, 1, sagas{plain, pivot}, func(t *testing.T, b *bench) {
		b.fails(b.start(plain, "a", Trip{}), "pay", nil, "seat", "unseat")
		run := b.start(pivot, "b", Trip{})
		time.Sleep(time.Minute) // simulated
		require.True(t, b.status(run).Stuck)
		require.Equal(t, []string{"seat"}, b.notes("b"))
	})
}

func TestAStepWhoseChangesAreTooLargeIsStuck(t *testing.T) {
	large := txn.Step(func(ctx context.Context, c grains.Caller, _ *Trip) (err error) {
		for i := 0; i < 9 && err == nil; i++ {
			err = GetDiary(c, fmt.Sprint(i)).Note(ctx, strings.Repeat("x", 600<<10))
		}
		return err
	}, nil).Named("large")

	s := txn.Saga("s", seatStep, large)
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		run := b.start(s, "a", Trip{})
		time.Sleep(20 * time.Second) // simulated
		now := b.status(run)
		require.Equal(t, []any{txn.Running, "large", true}, []any{now.Phase, now.Step, now.Stuck})
	})
}
