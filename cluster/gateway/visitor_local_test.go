package gateway

import (
	"context"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The bubble fails the test if a call waits for a worker that has ended, or if a worker outlives the host.
func TestWorkersOfLocalCalls(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		v := &Visitor{host: &Host{KeepWorkers: true, Logger: slog.New(slog.DiscardHandler)}}
		v.Clients = &Clients{}
		v.silo.ServeCall = func(_ context.Context, request []byte) ([]byte, error) {
			switch string(request) {
			case "slow":
				time.Sleep(time.Minute)
			case "exit":
				runtime.Goexit()
			case "panic":
				panic("on purpose")
			}

			return request, nil
		}

		serve := newLocalServers(v).serve
		echo := func(text string) {
			reply, err := serve(t.Context(), []byte(text))
			assert.NoError(t, err)
			assert.Equal(t, text, string(reply))
		}

		echo("first")
		echo("second")
		require.Len(t, v.host.callPool.all, 1)

		hurried, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := serve(hurried, []byte("slow"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		echo("after a timeout")

		_, _ = serve(t.Context(), []byte("exit"))
		echo("after the end of a worker")

		require.Panics(t, func() { _, _ = serve(t.Context(), []byte("panic")) })
		echo("after a panic")

		var calls sync.WaitGroup
		for range 2 * maxPooledCalls {
			calls.Go(func() { echo("slow") })
		}
		calls.Wait()
		require.Len(t, v.host.callPool.all, maxPooledCalls)

		calls.Go(func() { echo("slow") })
		synctest.Wait()
		v.host.Close()
		calls.Wait()
	})
}
