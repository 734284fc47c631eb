package host_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn"
)

// An older transaction wounds that of a local call, and keeps the grain's lock for much longer than the call's deadline.
func TestAWoundedLocalCallKeepsItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 1)
		silo, key := w.silos[0], w.key(0, 0)
		var older sync.WaitGroup
		older.Go(func() {
			assert.NoError(t, txn.Atomic(t.Context(), silo, func(ctx context.Context) error {
				time.Sleep(100 * time.Millisecond)
				defer time.Sleep(10 * time.Second)
				return w.call(ctx, silo, key, adds(1))
			}))
		})

		time.Sleep(time.Millisecond)
		began := time.Now()

		err := w.call(within(t, time.Second), silo, key, func(ctx context.Context, g *grain) error {
			return txn.Atomic(ctx, g, func(ctx context.Context) error {
				assert.NoError(t, g.add(ctx, 10))
				<-ctx.Done()
				return ctx.Err()
			})
		})

		took := time.Since(began)
		older.Wait()
		require.Equal(t, time.Second, took)
		require.ErrorIs(t, err, txn.ErrAborted)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.EqualValues(t, 1, w.value(key))
	})
}

// Five calls of two seconds each queue up while a method has given up its turn.
func TestAMethodPastItsDeadlineGetsTheNextTurnOnce(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		pauses int
		took   time.Duration
	}{
		"it returns":           {pauses: 1, took: 2 * time.Second},
		"it ignores its limit": {pauses: 2, took: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := start(t, 1)
				silo, key, other := w.silos[0], w.key(0, 0), w.key(0, 1)
				var running atomic.Int64
				var others sync.WaitGroup
				began := time.Now()

				err := w.callAs(within(t, time.Second), silo, key, &weave, func(ctx context.Context, g *grain) error {
					for range 5 {
						others.Go(func() {
							assert.NoError(t, w.call(t.Context(), silo, key, func(context.Context, *grain) error {
								running.Add(1)
								defer running.Add(-1)
								time.Sleep(2 * time.Second)
								return nil
							}))
						})
					}

					synctest.Wait()
					for range one.pauses {
						assert.NoError(t, g.call(context.WithoutCancel(ctx), other, func(context.Context, *grain) error { return nil }))
						assert.Zero(t, running.Load())
					}

					return nil
				})

				took := time.Since(began)
				others.Wait()
				require.NoError(t, err)
				require.Equal(t, one.took, took)
			})
		})
	}
}
