package lifetime

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// A silo has left, and has spent the rest of its time on handing over.
func TestPartsCloseInOrderAfterTheDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		closeAfter := func(ctx context.Context, left bool, work time.Duration) error {
			s := New(nil, nil, nil)
			s.Opened(func(ctx context.Context) error {
				return backoff.Wait(ctx, work)
			})
			s.Opened(func(context.Context) error {
				time.Sleep(time.Second)
				return nil
			}) // a slow disk

			return s.Close(ctx, func() bool { return left })
		}

		over, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()

		require.NoError(t, closeAfter(over, true, time.Millisecond))
		require.ErrorIs(t, closeAfter(over, true, time.Minute), context.DeadlineExceeded, "work is still cut off")
		require.ErrorIs(t, closeAfter(over, false, time.Millisecond), context.DeadlineExceeded)

		cancelled, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		cancel()
		require.ErrorIs(t, closeAfter(cancelled, true, time.Millisecond), context.Canceled)
	})
}

func TestAllPartsShareOneSecondAfterTheDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, within := range []time.Duration{0, 200 * time.Millisecond, time.Minute} {
			s := New(nil, nil, nil)
			for range 8 {
				s.Opened(func(ctx context.Context) error {
					<-ctx.Done()
					return ctx.Err()
				})
			}

			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), within)
			require.ErrorIs(t, s.Close(ctx, func() bool { return true }), context.DeadlineExceeded)

			cancel()
			require.Equal(t, within+time.Second, time.Since(began))
		}
	})
}
