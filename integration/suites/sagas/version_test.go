package sagas

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn"
)

var (
	seatStep, payStep = txn.Step(seat, unseat), txn.Call(pay, refund)
	roomStep, okStep  = txn.Step(room, unroom), txn.Await(Approved, approve, nil)
	first             = txn.Saga("s", seatStep, payStep, okStep)
)

func insure(t *Trip) error {
	t.Insured = true
	return nil
}

// Runs of the first version are at their call, or wait for their signal, when the silo gets another build.
func TestNewVersions(t *testing.T) {
	second := txn.Saga("s", roomStep.If(func(t *Trip) bool { return t.Insured }), seatStep, payStep, okStep).Version(2)
	unpaid := txn.Saga("s", seatStep, okStep, roomStep).Version(2)
	for name, c := range map[string]struct {
		build            txn.SagaOf[Trip]
		calling, waiting []string // what the runs make
		problem          string
	}{
		"finishes": {
			build:   second.Finishes(1, seatStep, payStep, okStep),
			calling: []string{"seat", "pay", "approve"},
			waiting: []string{"seat", "pay", "approve"},
		},
		"moves": {build: second.Moves(1, insure), calling: []string{"seat", "pay", "room", "approve"}, waiting: []string{"seat", "pay", "room", "approve"}},
		"finishes what cannot move": {build: unpaid.Moves(1, nil).Finishes(1, seatStep, payStep, okStep),
			calling: []string{"seat", "pay", "approve"}, waiting: []string{"seat", "pay", "approve"}},
		"cannot move":          {build: unpaid.Moves(1, nil), problem: "cannot move from version 1, because version 2 lacks the c"},
		"declares nothing":     {build: second, problem: "declare Finishes(1, …) or Moves(1, …)"},
		"keeps its number":     {build: second.Version(1), problem: "version 1 has other steps"},
		"drops a compensation": {build: txn.Saga("s", txn.Step(seat, nil), payStep, okStep), problem: "lacks the compensation of seat"},
	} {
		t.Run(name, func(t *testing.T) {
			with(t, 1, sagas{first}, func(t *testing.T, b *bench) {
				ctx := t.Context()
				waiting := b.start(first, "waiting", Trip{})
				require.True(t, b.status(waiting).Awaits)

				b.loses("pay")
				calling := b.start(first, "calling", Trip{})
				require.Equal(t, 1, b.status(calling).Tries)

				b.upgrade(0, c.build)
				b.loses()
				require.NoError(t, Approved.Send(ctx, calling, ""))
				require.NoError(t, Approved.Send(ctx, waiting, ""))
				if c.problem != "" {
					before := b.status(calling)
					time.Sleep(10 * time.Second)
					require.Equal(t, before, b.status(calling))
					require.Contains(t, before.Problem, c.problem)
					require.Equal(t, []string{"waiting", "calling"}, b.listed(first, txn.Stuck))
					require.Equal(t, []string{"seat"}, b.notes("waiting"))

					b.upgrade(0, first)
					c.calling = []string{"seat", "pay", "approve"}
					c.waiting = []string{"seat", "pay", "approve"}
				}

				b.completes(calling, c.calling...)
				b.completes(waiting, c.waiting...)
				require.Equal(t, []string{"pay"}, b.of("calling"), "the key stays")
			})
		})
	}
}

func TestAMovedRunCompensatesInTheOrderOfWhatItDid(t *testing.T) {
	second := txn.Saga("s", roomStep, payStep, seatStep, txn.Step(confirm, nil)).Version(2).Moves(1, nil)
	with(t, 1, sagas{first}, func(t *testing.T, b *bench) {
		run := b.start(first, "a", Trip{Fails: "confirm"})
		require.True(t, b.status(run).Awaits)
		b.upgrade(0, second)
		require.NoError(t, run.Resume(t.Context()))
		b.fails(run, "confirm", ErrSoldOut, "seat", "pay", "room", "unroom", "refund", "unseat")
		require.EqualValues(t, 2, b.status(run).Version)
	})
}

func TestARunOfANewBuildWaitsAtAnOldSilo(t *testing.T) {
	second := txn.Saga("s", seatStep, okStep, roomStep).Version(2).Finishes(1, seatStep, payStep, okStep)
	with(t, 3, sagas{first}, func(t *testing.T, b *bench) {
		ctx := t.Context()
		old := b.start(first, "old", Trip{})
		b.upgrade(0, second)
		id := b.idAt(0, "s", "new")
		run := b.start(first, id, Trip{})
		require.EqualValues(t, 2, b.status(run).Version)

		require.NoError(t, b.Stop(ctx, 0))
		require.NoError(t, Approved.Send(ctx, run, ""))
		time.Sleep(5 * time.Second)
		require.Contains(t, b.status(run).Problem, "it waits for a silo with the newer build")
		require.Equal(t, []string{id}, b.listed(first, txn.Stuck))
		require.Equal(t, []string{"seat"}, b.notes(id))

		b.Restart(0)
		b.upgrade(1, second)
		b.upgrade(2, second)
		time.Sleep(time.Second)
		require.Equal(t, []string{"seat", "approve", "room"}, b.notes(id))
		require.NoError(t, Approved.Send(ctx, old, ""))
		b.completes(old, "seat", "pay", "approve")
	})
}

func TestAStepThatHasBecomeACallIsNotMadeAgain(t *testing.T) {
	v1 := txn.Saga("s", txn.Step(seat, nil), okStep)
	v2 := txn.Saga("s", txn.Call(pay, nil).Named("seat"), okStep).Version(2).Moves(1, nil)
	with(t, 1, sagas{v1}, func(t *testing.T, b *bench) {
		run := b.start(v1, "a", Trip{})
		b.status(run)
		b.upgrade(0, v2)
		require.NoError(t, Approved.Send(t.Context(), run, ""))
		trip, err := b.wait(run)
		require.NoError(t, err)
		require.NotContains(t, trip.Made, "pay")
		require.Contains(t, trip.Made, "seat")
	})
}

// The run has begun its call when the silo gets a build in which the call has other options.
func TestOptionsOfABegunCallStay(t *testing.T) {
	bare := txn.Call(pay, nil).Pivot().Retry(2, time.Second)
	for name, c := range map[string]struct {
		before, after txn.StepOf[Trip]
		cancels       bool
	}{
		"a new pivot":        {payStep, payStep.Pivot(), true},
		"a pivot is dropped": {payStep.Pivot(), payStep, false},
		"a new compensation": {bare, payStep.Pivot().Retry(2, time.Second), false},
	} {
		t.Run(name, func(t *testing.T) {
			saga := func(call txn.StepOf[Trip]) txn.SagaOf[Trip] {
				return txn.Saga("s", seatStep, call, okStep.Timeout(time.Minute))
			}
			with(t, 1, sagas{saga(c.before)}, func(t *testing.T, b *bench) {
				b.loses("pay")
				run := b.start(first, "a", Trip{})
				require.Equal(t, "pay", b.status(run).Step)

				b.upgrade(0, saga(c.after))
				time.Sleep(10 * time.Second)
				require.Equal(t, txn.Running, b.status(run).Phase)

				b.loses()
				require.NoError(t, run.Resume(t.Context()))
				require.True(t, b.status(run).Awaits)

				if c.cancels {
					require.NoError(t, run.Cancel(t.Context()))
					b.fails(run, "approved", txn.ErrCancelled, "seat", "pay", "refund", "unseat")
					return
				}

				require.ErrorIs(t, run.Cancel(t.Context()), txn.ErrTooLate)
				time.Sleep(2 * time.Minute)
				require.NoError(t, Approved.Send(t.Context(), run, ""))
				b.completes(run, "seat", "pay", "approve")
			})
		})
	}
}
