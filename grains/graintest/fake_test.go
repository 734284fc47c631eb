package graintest

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

// fakePurse holds its money in memory, and never has enough to pay.
type fakePurse struct {
	grains.Implements[purse.Purse]
	money       int64
	activations *atomic.Int64
}

func (f *fakePurse) OnActivate(context.Context) error {
	f.activations.Add(1)
	return nil
}

func (f *fakePurse) Change(_ context.Context, amount int64) error {
	f.money += amount
	return nil
}

func (f *fakePurse) Pay(context.Context, int64, int64) error {
	return fmt.Errorf("purse %s: %w", f.GrainID().Key(), purse.ErrEmpty)
}

func (f *fakePurse) PayApart(ctx context.Context, to, amount int64) error {
	return purse.GetPurse(f, to).Change(ctx, amount)
}

func (f *fakePurse) Holds(context.Context) (int64, error) { return f.money, nil }

func TestAFakeStandsInForOneKind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var activations atomic.Int64
		original := purse.Grains()
		c := Start(t, 3, Fake(t, original, func() purse.Purse { return &fakePurse{activations: &activations} }))

		err := purse.GetPurse(c, 7).Pay(t.Context(), 8, 1)
		require.ErrorIs(t, err, purse.ErrEmpty)
		require.ErrorContains(t, err, "purse 7")

		for i := range 3 {
			require.NoError(t, purse.GetPurse(c.Silo(i), 7).PayApart(t.Context(), 8, 5))
		}
		held, err := purse.GetPurse(c, 8).Holds(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 15, held)
		require.EqualValues(t, 2, activations.Load())

		unchanged := Start(t, 1, original)
		require.NoError(t, purse.GetPurse(unchanged, 7).Change(t.Context(), 1))
		require.NoError(t, purse.GetPurse(unchanged, 7).Pay(t.Context(), 8, 1))
	})
}

// fatalRecorder keeps the message of Fatalf.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestAFakeThatCannotWorkIsRefused(t *testing.T) {
	t.Parallel()

	refusal := func(try func(testing.TB)) string {
		recorder := &fatalRecorder{TB: t}

		var done sync.WaitGroup
		done.Go(func() { try(recorder) })
		done.Wait()

		return recorder.message
	}

	require.Contains(t, refusal(func(t testing.TB) {
		Fake(t, nil, func() purse.Purse { return &fakePurse{} })
	}), "no grain has the interface purse.Purse")

	require.Contains(t, refusal(func(t testing.TB) {
		Fake(t, purse.Grains(), func() *fakePurse { return &fakePurse{} })
	}), "let the function return that interface")

	require.Contains(t, refusal(func(t testing.TB) {
		Fake(t, purse.Grains(), func() purse.Purse { return &struct{ purse.Purse }{} })
	}), "embeds grains.Implements[purse.Purse]")
}
