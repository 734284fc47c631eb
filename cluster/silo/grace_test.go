package silo

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A silo has left, and has spent the rest of its time on handing over.
func TestPartsCloseInOrderAfterTheDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		closeAfter := func(ctx context.Context, left bool, work time.Duration) error {
			s := &run{membership: &membership{left: make(chan struct{})}, end: func() {}, done: make(chan struct{})}
			if left {
				close(s.membership.left)
			}
			s.opened(func(ctx context.Context) error {
				select {
				case <-time.After(work):
				case <-ctx.Done():
				}
				return ctx.Err()
			})
			s.opened(func(context.Context) error { time.Sleep(time.Second); return nil }) // a slow disk
			return s.close(ctx)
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
