package sagas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

func byNote(t *Trip) string { return t.Note }

// peak returns the most starts in any period.
func (g *gauge) peak(period time.Duration) (most int) {
	g.mu.Lock()
	defer g.mu.Unlock()

	for i, start := range g.starts {
		n, _ := slices.BinarySearchFunc(g.starts[i:], start.Add(period), time.Time.Compare)
		most = max(most, n)
	}

	return most
}

func (b *bench) startMany(s txn.SagaOf[Trip], n int, note string) (runs []txn.Run[Trip]) {
	for i := range n {
		runs = append(runs, b.start(s, fmt.Sprint(note, i), Trip{Note: note}))
	}
	return runs
}

func TestARateLimitHoldsAfterAnOutage(t *testing.T) {
	s := txn.Saga("s", payStep.RateLimit(5, time.Second))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		g := b.gauge("pay", time.Millisecond)
		runs := b.startMany(s, 200, "r")
		time.Sleep(10 * time.Second)
		require.InDelta(t, 50, len(g.starts), 2, "the limit is used")
		require.Equal(t, "limit", b.status(runs[199]).WaitsFor())

		b.Kill(0)
		b.Kill(1)
		time.Sleep(time.Minute)
		b.Restart(0)
		b.Restart(1)

		for _, run := range runs {
			b.completes(run, "pay")
		}

		require.LessOrEqual(t, g.peak(time.Second), 6)
	})
}

func TestRetriesAndCompensationsCountForARateLimit(t *testing.T) {
	s := txn.Saga("s", payStep.Retry(3, time.Second).RateLimit(1, time.Hour))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		b.loses("pay")
		run := b.start(s, "r", Trip{})
		b.Advance(150 * time.Minute)
		require.Equal(t, []int{3600, 3600}, b.pauses("r", "pay"))
		require.Equal(t, []string{"pay"}, b.of("r"))

		b.Advance(time.Hour)
		b.fails(run, "pay", nil, "refund")
	})
}

func TestTheBacklogOfOneKeyDelaysNoOther(t *testing.T) {
	s := txn.Saga("s", payStep.ConcurrencyLimit(3).LimitBy(byNote))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		g := b.gauge("pay", time.Second)
		began := time.Now()
		runs := b.startMany(s, 150, "busy")
		time.Sleep(5 * time.Second)
		require.Equal(t, 3, g.most)

		b.completes(b.start(s, "other", Trip{Note: "other"}), "pay")
		require.Less(t, time.Since(began), 7*time.Second)

		for _, run := range runs {
			b.completes(run, "pay")
		}

		require.Equal(t, 4, g.most)
		require.InDelta(t, 50, time.Since(began).Seconds(), 2, "a freed permit wakes the next run")
	})
}

func TestRunsThatLeaveTheQueueDelayNobody(t *testing.T) {
	s := txn.Saga("s", payStep.Pivot().Timeout(time.Hour).ConcurrencyLimit(1))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		b.gauge("pay", time.Minute)
		began := time.Now()
		first := b.start(s, "first", Trip{})
		require.True(t, b.status(first).ReachedPivot)

		queued := b.startMany(s, 100, "r")
		last := b.start(s, "last", Trip{})
		require.True(t, b.status(last).Queued)

		for _, run := range queued {
			require.NoError(t, run.Cancel(t.Context()))
			b.fails(run, "pay", txn.ErrCancelled) // It has not begun, so there is nothing to compensate.
		}

		b.completes(last, "pay")
		require.InDelta(t, 120, time.Since(began).Seconds(), 1)
	})
}

func TestARunKeepsItsPermitWhenItsSiloIsLost(t *testing.T) {
	s := txn.Saga("s", payStep.Timeout(48*time.Hour).ConcurrencyLimit(1))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		b.gauge("pay", time.Minute)
		first := b.start(s, "first", Trip{})
		b.status(first)
		second := b.start(s, "second", Trip{})
		require.True(t, b.status(second).Queued)

		b.Kill(b.holder("saga:s", "first"))
		b.completes(first, "pay")
		b.completes(second, "pay")
	})
}

func TestAQueueDrainsWhenItsLimitIsRemoved(t *testing.T) {
	s := txn.Saga("s", payStep.RateLimit(1, time.Minute))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		runs := b.startMany(s, 30, "r")
		require.True(t, b.status(runs[29]).Queued)
		b.upgrade(0, txn.Saga("s", payStep))
		began := time.Now()

		for _, run := range runs {
			b.completes(run, "pay")
		}

		require.Less(t, time.Since(began), 2*time.Minute)
	})
}

// Each message between the silos takes so long that a run misses the start time of its first permit.
func TestARateLimitWorksOnASlowNetwork(t *testing.T) {
	s := txn.Saga("s", txn.Call(func(context.Context, grains.Caller, *Trip) error { return nil }, nil).Named("nothing").RateLimit(100, time.Second))
	with(t, 3, sagas{s}, func(t *testing.T, b *bench) {
		for i := range 3 {
			b.Delay(i, (i+1)%3, 120*time.Millisecond)
			b.Delay((i+1)%3, i, 120*time.Millisecond)
		}

		for _, run := range b.startMany(s, 5, "r") {
			b.completes(run)
		}
	})
}

func TestFinishedAndQueuedRunsLeaveMemory(t *testing.T) {
	nothing := txn.Call(func(context.Context, grains.Caller, *Trip) error { return nil }, nil).Named("nothing")
	plain := txn.Saga("plain", nothing)
	limited := txn.Saga("limited", nothing.RateLimit(1, time.Hour))
	with(t, 1, sagas{plain, limited}, func(t *testing.T, b *bench) {
		runs := b.startMany(plain, 50, "r")
		b.startMany(limited, 200, "r")
		time.Sleep(5 * time.Second)
		b.completes(runs[0])
		time.Sleep(time.Second)
		activations := b.Silo(0).Stats().Activations
		require.Equal(t, []int{0, 1}, []int{activations["saga:plain"], activations["saga:limited"]}, "only the limiter stays")
		require.ErrorIs(t, limited.At(b, "martinelli.limit/nothing").Start(t.Context(), Trip{}), txn.ErrRunLimit)

		unreserved := plain.At(b, "martinelli.limit/nothing") // Release 0.4 accepted that id.
		require.NoError(t, unreserved.Start(t.Context(), Trip{}))
		b.completes(unreserved)
	})
}

func TestResumeAppliesARaisedLimitToTheQueue(t *testing.T) {
	s := txn.Saga("s", payStep.RateLimit(1, 24*time.Hour))
	with(t, 1, sagas{s}, func(t *testing.T, b *bench) {
		runs := b.startMany(s, 5, "r")
		last := b.start(s, "last", Trip{})
		b.status(last)
		b.upgrade(0, txn.Saga("s", payStep.RateLimit(1, time.Second)))
		require.NoError(t, errors.Join(runs[0].Resume(t.Context()), last.Resume(t.Context())))

		for _, run := range runs {
			b.completes(run, "pay")
		}
	})
}

func TestABurstThatOverloadsTheLimiterKeepsTheLimitBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opens := time.Now().Add(time.Minute)
		s := txn.Saga("s", payStep.At(func(*Trip) time.Time { return opens }).RateLimit(10, time.Second).ConcurrencyLimit(5))
		b := &bench{world: newWorld(), t: t}
		b.Cluster = graintest.StartWith(t, graintest.Config{Silos: 3, Grains: b.build(s), Queue: 2})

		for i := range 3 {
			b.Delay(i, (i+1)%3, time.Millisecond)
			b.Delay((i+1)%3, i, time.Millisecond)
		}

		for _, run := range b.startMany(s, 100, "r") {
			b.completes(run, "pay")
		}

		require.Less(t, time.Since(opens), 15*time.Second)
	})
}
