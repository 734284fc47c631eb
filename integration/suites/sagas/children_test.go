package sagas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// brood is a step of n children. Every fifth fails at pay. The parent notes the number and the fate of each.
func brood(child txn.SagaOf[Trip], n, atOnce int) txn.StepOf[Trip] {
	return txn.Children(child, atOnce, func(_ *Trip, i int) (Trip, bool) {
		if i%5 == 4 {
			return Trip{Note: strconv.Itoa(i), Fails: "pay"}, i < n
		}
		return Trip{Note: strconv.Itoa(i)}, i < n
	}, func(t *Trip, i int, child Trip, err error) {
		fate := "completed"
		switch {
		case child.Note != strconv.Itoa(i):
			fate = "mistaken"
		case errors.Is(err, ErrDeclined):
			fate = "declined"
		case errors.Is(err, txn.ErrCancelled):
			fate = "cancelled"
		case err != nil:
			fate = err.Error()
		}

		t.Made = append(t.Made, fmt.Sprint(i, " ", fate))
	})
}

// gauge makes each request of the world take some time, and notes how many are under way at once.
type gauge struct {
	mu        sync.Mutex
	now, most int
	starts    []time.Time
}

func (b *bench) gauge(what string, takes time.Duration) *gauge {
	g := new(gauge)
	b.answer(func(ctx context.Context, _, asked string) error {
		if asked != what {
			return nil
		}

		g.mu.Lock()
		g.now, g.most, g.starts = g.now+1, max(g.most, g.now+1), append(g.starts, time.Now())
		g.mu.Unlock()

		select {
		case <-time.After(takes):
		case <-ctx.Done():
		}

		g.mu.Lock()
		defer g.mu.Unlock()

		g.now--
		return ctx.Err()
	})

	return g
}

func TestEachChildIsCountedOnce(t *testing.T) {
	child := txn.Saga("child", payStep).Keep(time.Second)
	parent := txn.Saga("parent", brood(child, 100, 40), txn.Step(confirm, nil))
	with(t, 3, sagas{parent, child}, func(t *testing.T, b *bench) {
		g := b.gauge("pay", time.Second)
		run := b.start(parent, "p", Trip{})
		status := b.status(run)
		require.Equal(t, []any{"child", 40, "children"}, []any{status.Step, status.Children, status.WaitsFor()})

		time.Sleep(time.Second)
		silo := b.holder("saga:parent", "p")
		b.Kill(silo)
		b.Settle()
		b.Restart(silo)
		data, err := b.wait(run)
		require.NoError(t, err)

		want := []string{"confirm"}
		for i := range 100 {
			want = append(want, fmt.Sprint(i, map[bool]string{false: " completed", true: " declined"}[i%5 == 4]))
		}

		require.ElementsMatch(t, want, data.Made)
		require.Equal(t, "confirm", data.Made[100])
		require.GreaterOrEqual(t, g.most, 40)

		b.Advance(time.Minute)
		require.Empty(t, b.listed(child, txn.Finished), "collected children are deleted after their Keep")
	})
}

func TestAStepWithoutChildren(t *testing.T) {
	child := txn.Saga("child", payStep)
	parent := txn.Saga("parent", brood(child, 0, 1), seatStep)
	with(t, 1, sagas{parent, child}, func(t *testing.T, b *bench) { b.completes(b.start(parent, "p", Trip{}), "seat") })
}

func TestAFailingParentCancelsItsChildrenAndWaitsForThem(t *testing.T) {
	child := txn.Saga("child", payStep, okStep)
	parent := txn.Saga("parent", seatStep, brood(child, 100, 3)).Timeout(time.Hour)
	with(t, 3, sagas{parent, child}, func(t *testing.T, b *bench) {
		g := b.gauge("refund", 20*time.Second)
		cancelled := b.start(parent, "cancelled", Trip{})
		late := b.start(parent, "late", Trip{})
		require.Len(t, b.listed(child, txn.Unfinished), 6)
		require.NoError(t, cancelled.Cancel(t.Context()))
		require.Equal(t, txn.Compensating, b.status(cancelled).Phase)
		require.Equal(t, []string{"seat"}, b.notes("cancelled"))

		b.Advance(2 * time.Hour)
		for cause, run := range map[error]txn.Run[Trip]{txn.ErrCancelled: cancelled, txn.ErrTimeout: late} {
			data, err := b.wait(run)
			require.ErrorIs(t, err, cause)
			require.ElementsMatch(t, []string{"0 cancelled", "1 cancelled", "2 cancelled"}, data.Made[1:4])
			require.Equal(t, []string{"unseat"}, data.Made[4:])
		}

		require.Equal(t, 3, g.most)
	})
}

func TestAChildIsKeptUntilItsParentTakesItOrEnds(t *testing.T) {
	child := txn.Saga("child", payStep.After(time.Minute)).Keep(time.Second)
	broken := txn.Children(child, 1, func(_ *Trip, i int) (Trip, bool) { return Trip{}, i < 1 }, func(*Trip, int, Trip, error) { panic("broken") })
	parent := txn.Saga("parent", broken)
	with(t, 1, sagas{parent, child}, func(t *testing.T, b *bench) {
		ctx := t.Context()
		stuck := b.start(parent, "stuck", Trip{})
		abandoned := b.start(parent, "abandoned", Trip{})
		require.Equal(t, 1, b.status(abandoned).Children)
		require.NoError(t, abandoned.Abandon(ctx))
		b.Advance(time.Hour)
		require.True(t, b.status(stuck).Stuck)

		kept := b.listed(child, txn.Finished)
		require.Len(t, kept, 1)
		require.True(t, strings.HasPrefix(kept[0], "stuck/0-"), kept[0])
		require.ErrorIs(t, child.At(b, kept[0]).Delete(ctx), txn.ErrUnfinished)

		require.NoError(t, stuck.Abandon(ctx))
		b.Advance(25 * time.Hour)
		require.Empty(t, b.listed(child, txn.Finished))
	})
}

func TestASagaCanBeItsOwnChild(t *testing.T) {
	split := txn.Children(txn.Ref[Trip]("tree"), 2,
		func(t *Trip, i int) (Trip, bool) {
			return Trip{Note: t.Note + strconv.Itoa(i)}, i < 2 && len(t.Note) < 3
		},
		func(t *Trip, _ int, child Trip, _ error) { t.Made = append(append(t.Made, child.Made...), child.Note) })

	tree := txn.Saga("tree", split)
	with(t, 3, sagas{tree}, func(t *testing.T, b *bench) {
		data, err := b.wait(b.start(tree, strings.Repeat("é", 128), Trip{}))
		require.NoError(t, err)
		require.Len(t, slices.Compact(slices.Sorted(slices.Values(data.Made))), 2+4+8)
	})
}

func TestEachRoundHasItsOwnChildren(t *testing.T) {
	child := txn.Saga("child", payStep)
	parent := txn.Saga("parent", brood(child, 2, 1).BackTo("child", fewerThan(4)))
	with(t, 1, sagas{parent, child}, func(t *testing.T, b *bench) {
		b.completes(b.start(parent, "p", Trip{}), "0 completed", "1 completed", "0 completed", "1 completed")
		require.Len(t, b.listed(child, txn.Finished), 4)
	})
}

func TestResumeDoesNotDisturbAParentWhoseChildIsBusy(t *testing.T) {
	slow := func(context.Context, grains.Caller, *Trip) error {
		time.Sleep(5 * time.Minute)
		return nil
	}

	child := txn.Saga("child", txn.Step(slow, nil).Named("slow").Timeout(time.Hour))
	parent := txn.Saga("parent", brood(child, 1, 1))
	with(t, 1, sagas{parent, child}, func(t *testing.T, b *bench) {
		run := b.start(parent, "p", Trip{})
		require.Equal(t, 1, b.status(run).Children)
		require.NoError(t, run.Resume(t.Context()))
		b.completes(run, "0 completed")
	})
}
