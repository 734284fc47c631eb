package actor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// held makes a request whose handler waits for the test, and returns the handler's context.
func held(t *testing.T, limit time.Duration) (ctx context.Context, cancel, finish func()) {
	_, a, b := pair(t, Config{}, Config{})
	got := make(chan context.Context, 1) // one: the only send never waits
	let, finish := context.WithCancel(t.Context())
	handle(b, hang, func(ctx context.Context, _ Peer, _ []byte) ([]byte, error) {
		got <- ctx
		<-let.Done()
		return nil, nil
	})

	asking, cancel := context.WithTimeout(t.Context(), limit)
	go func() { _, _ = a.Request(asking, "b", hang, nil) }() // it ends with the test
	ctx = <-got
	t.Cleanup(cancel)

	if limit == unheardEnd { // the caller's cancellation would come in the same moment as the deadline
		a.cfg.Network.Drop("a", "b", true)
	}

	return ctx, cancel, finish
}

const unheardEnd = 2*watchTimerDelay + watchTimerDelay/2

func TestWatchersHearOfEachEndOfARequest(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit, after time.Duration
		end          func(cancel, finish func())
		want         error
	}{
		"cancelled":      {time.Minute, 0, func(cancel, _ func()) { cancel() }, context.Canceled},
		"cancelled late": {time.Minute, 3 * watchTimerDelay, func(cancel, _ func()) { cancel() }, context.Canceled},
		"answered":       {time.Minute, 0, func(_, finish func()) { finish() }, context.Canceled},
		"expired":        {unheardEnd, unheardEnd, func(_, _ func()) {}, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel, finish := held(t, c.limit)
			heard := make(chan error, 4) // room for too many
			hear := func() { heard <- ctx.Err() }
			w := Watch(ctx)
			stopped := w.AfterFunc(hear)
			require.True(t, stopped(), name)

			stop := w.AfterFunc(hear)
			require.False(t, stopped(), "%s: it has stopped a later function", name)
			w.AfterFunc(hear)
			time.Sleep(c.after - time.Nanosecond)
			synctest.Wait()
			require.Empty(t, heard, name)

			time.Sleep(time.Nanosecond)
			c.end(cancel, finish)
			synctest.Wait()
			require.Len(t, heard, 2, name)
			require.False(t, stop(), name)
			require.Nil(t, Watch(ctx), name)

			w.AfterFunc(hear)
			for range 3 {
				require.Equal(t, c.want, <-heard, name)
			}
		})
	}
}

func TestOnlyRequestsWithTimeLeftHaveWatchers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, _, _ := held(t, watchTimerDelay)
		require.Nil(t, Watch(ctx))
		require.Nil(t, Watch(t.Context()))
	})
}

func TestAWatcherThatWasKeptHearsOfTheDeadlineInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, _, _ := held(t, unheardEnd)
		w := Watch(ctx)
		began := time.Now()
		heard := make(chan struct{})
		time.Sleep(unheardEnd - time.Millisecond)
		w.AfterFunc(func() { close(heard) })
		<-heard
		require.Equal(t, unheardEnd, time.Since(began))
	})
}
