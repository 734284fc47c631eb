package sagas

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn"
)

const day = 24 * time.Hour

var confirmStep = txn.Step(confirm, nil)

// A run waits when the silo gets another build, after one day. It ends on the day that the new build calls for.
func TestARunKeepsWhatItHasWaited(t *testing.T) {
	saga := func(steps ...txn.StepOf[Trip]) txn.SagaOf[Trip] { return txn.Saga("s", steps...).Keep(100 * day) }
	moved := func(steps ...txn.StepOf[Trip]) txn.SagaOf[Trip] { return saga(steps...).Version(2).Moves(1, nil) }
	asleep := saga(seatStep, confirmStep.After(3*day))
	waiting := saga(seatStep, okStep.Timeout(3*day))
	pivot := txn.Call(pay, nil).Pivot()
	onDay := func(n int) txn.StepOf[Trip] {
		return confirmStep.At(func(*Trip) time.Time { return time.Date(2000, 1, 1+n, 0, 0, 0, 0, time.UTC) })
	}
	for name, c := range map[string]struct {
		before, after txn.SagaOf[Trip]
		resume        bool
		ends          time.Duration
		phase         txn.Phase
		notes         []string
	}{
		"a step before the sleep": {
			asleep,
			moved(seatStep, roomStep, confirmStep.After(3*day)),
			false,
			3 * day,
			txn.Completed,
			[]string{"seat", "room", "confirm"},
		},
		"the same, resumed": {
			asleep,
			moved(seatStep, roomStep, confirmStep.After(3*day)),
			true,
			3 * day,
			txn.Completed,
			[]string{"seat", "room", "confirm"},
		},
		"a sleep before the sleep": {asleep, moved(seatStep, roomStep.After(day), confirmStep.After(3*day)), true, 3 * day, txn.Completed,
			[]string{"seat", "room", "confirm"}},
		"a longer sleep":  {asleep, saga(seatStep, confirmStep.After(5*day)), false, 5 * day, txn.Completed, []string{"seat", "confirm"}},
		"a shorter sleep": {asleep, saga(seatStep, confirmStep.After(2*day)), true, 2 * day, txn.Completed, []string{"seat", "confirm"}},

		"a move to a shorter sleep": {
			asleep,
			moved(seatStep, confirmStep.After(2*day), roomStep),
			true,
			2 * day,
			txn.Completed,
			[]string{"seat", "confirm", "room"},
		},
		"a move to a later date": {
			saga(seatStep, onDay(3)),
			moved(seatStep, roomStep, onDay(5)),
			true,
			5 * day,
			txn.Completed,
			[]string{"seat", "room", "confirm"},
		},

		"a step before the wait": {
			waiting,
			moved(seatStep, roomStep, okStep.Timeout(3*day)),
			true,
			3 * day,
			txn.Compensated,
			[]string{"seat", "room", "unroom", "unseat"},
		},
		"the wait is dropped": {waiting, moved(seatStep, confirmStep), false, 3 * day, txn.Completed, []string{"seat", "confirm"}},
		"a longer wait":       {waiting, saga(seatStep, okStep.Timeout(5*day)), false, 5 * day, txn.Compensated, []string{"seat", "unseat"}},

		"a longer Timeout":       {asleep.Timeout(2 * day), asleep.Timeout(4 * day), false, 3 * day, txn.Completed, []string{"seat", "confirm"}},
		"the Timeout is dropped": {asleep.Timeout(2 * day), asleep, false, 3 * day, txn.Completed, []string{"seat", "confirm"}},
		"a move to a Timeout": {
			saga(seatStep, okStep),
			moved(seatStep, okStep, roomStep).Timeout(2 * day),
			true,
			2 * day,
			txn.Compensated,
			[]string{"seat", "unseat"},
		},
		"no pivot after the Timeout": {
			saga(seatStep, okStep, pivot).Timeout(2 * day),
			moved(seatStep, pivot).Timeout(2 * day),
			false,
			2 * day,
			txn.Compensated,
			[]string{"seat", "unseat"},
		},
		"the Timeout of other steps": {asleep,
			saga(seatStep).Timeout(time.Hour).Version(2).Finishes(1, seatStep, confirmStep.After(3*day)), true, 3 * day, txn.Completed,
			[]string{"seat", "confirm"}},
		"a new Timeout": {asleep, asleep.Timeout(2 * day), true, 2 * day, txn.Compensated, []string{"seat", "unseat"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			with(t, 1, sagas{c.before}, func(t *testing.T, b *bench) {
				run := b.start(c.before, "a", Trip{})
				b.Advance(day)
				b.upgrade(0, c.after)

				if c.resume {
					require.NoError(t, run.Resume(t.Context()))
				}

				b.Advance(6 * day)
				status := b.status(run)
				require.Equal(t, c.phase, status.Phase)
				require.WithinDuration(t, status.Started.Add(c.ends), status.Ended, time.Minute)
				require.Equal(t, c.notes, b.notes("a"))
			})
		})
	}
}

func TestALongerKeepReachesRunningAndFinishedRuns(t *testing.T) {
	before := txn.Saga("s", okStep).Keep(2 * day)
	with(t, 1, sagas{before}, func(t *testing.T, b *bench) {
		finished := b.start(before, "finished", Trip{})
		running := b.start(before, "running", Trip{})
		require.NoError(t, Approved.Send(t.Context(), finished, ""))
		b.completes(finished, "approve")
		b.upgrade(0, before.Keep(4*day))
		require.NoError(t, Approved.Send(t.Context(), running, ""))

		b.Advance(3 * day)
		require.Len(t, b.listed(before, txn.Finished), 2)
		b.upgrade(0, before)
		b.Advance(day / 2)
		require.Len(t, b.listed(before, txn.Finished), 2, "a shorter Keep does not reach them")

		b.Advance(2 * day)
		require.Empty(t, b.listed(before, txn.Finished))
	})
}

func TestARunWhosePivotIsGoneDoesNotMove(t *testing.T) {
	pivot := txn.Call(pay, nil).Pivot()
	before := txn.Saga("s", seatStep, pivot, okStep)
	for name, c := range map[string]struct {
		steps []txn.StepOf[Trip]
		moves bool
	}{
		"it is renamed":                           {[]txn.StepOf[Trip]{seatStep, pivot.Named("charge"), okStep}, false},
		"another step is the pivot":               {[]txn.StepOf[Trip]{seatStep.Pivot(), payStep.Named("charge"), okStep}, false},
		"no pivot is left, and a step is removed": {[]txn.StepOf[Trip]{payStep, okStep}, true},
		"it is removed":                           {[]txn.StepOf[Trip]{seatStep, okStep}, false},
		"another step is removed":                 {[]txn.StepOf[Trip]{pivot, okStep}, true},
		"it is no pivot any more":                 {[]txn.StepOf[Trip]{seatStep, payStep, okStep}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			with(t, 1, sagas{before}, func(t *testing.T, b *bench) {
				run := b.start(before, "a", Trip{})
				require.True(t, b.status(run).Awaits)
				after := txn.Saga("s", c.steps...).Version(2).Moves(1, nil)
				b.upgrade(0, after)
				require.NoError(t, Approved.Send(t.Context(), run, ""))
				if !c.moves {
					require.Contains(t, b.status(run).Problem, `add .Named("pay")`)
					require.Equal(t, []string{"a"}, b.listed(before, txn.Stuck))
					b.upgrade(0, after.Finishes(1, seatStep, pivot, okStep))
				}

				b.completes(run, "seat", "pay", "approve")
				require.Equal(t, []string{"pay"}, b.of("a"))
			})
		})
	}
}
