package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestNoticesOfCommitsWaitOnlyAtABusyAndCalmSilo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := coordinator(t, faults{})
		c.Silo = true
		var mu sync.Mutex
		told := map[string]int{} // commits, by address
		c.Tell = func(addr string, n link.Notice) {
			mu.Lock()
			defer mu.Unlock()
			if n.Kind == link.NoticeCommitted {
				told[addr]++
			}
		}
		untold := func() int {
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			return told["here"] - told["there"]
		}
		atomic := func(f func(context.Context) error) error { return c.Atomic(t.Context(), wire.Closure{Run: f}, nil) }
		keys := 0
		commits := func(n int, mode link.Mode) {
			for range n {
				keys++
				key := commit.StateKey{Grain: wire.NewID("k", fmt.Sprint(keys)), State: 1}
				require.NoError(t, atomic(func(ctx context.Context) error {
					in := link.BranchOf(wire.BlockOf(ctx))
					in.Mode |= mode
					in.Merge(commit.Record{
						Participant: commit.Participant{Node: "there", Grain: key.Grain, Activation: 1}, Revision: 1,
						Reads: []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: []byte("v")}},
					})
					return nil
				}))
			}
		}

		commits(calmFrom, 0)
		require.Zero(t, untold(), "each was alone")
		for range busyFrom {
			go func() { _ = atomic(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }) }() // they end with the test
		}
		synctest.Wait()
		for range 2 {
			commits(3, 0)
			time.Sleep(newsTime - time.Nanosecond)
			commits(2, 0)
			require.Equal(t, 5, untold())
			time.Sleep(time.Nanosecond)
			require.Zero(t, untold())
		}
		commits(1, link.ModePlanned)
		require.Zero(t, untold(), "it had a plan")

		require.Error(t, atomic(func(context.Context) error { return errors.New("no") }))
		commits(calmFrom-1, 0)
		require.Zero(t, untold(), "one has failed lately")
		commits(1, 0)
		require.Equal(t, 1, untold())
		c.Stop()
		require.Zero(t, untold())
	})
}
