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
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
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
		commits := func(n int, more ...func(*link.Branch, *commit.Record)) {
			for range n {
				keys++
				key := commit.StateKey{Grain: wire.NewID("k", fmt.Sprint(keys)), State: 1}
				require.NoError(t, atomic(func(ctx context.Context) error {
					in := link.BranchOf(wire.BlockOf(ctx))
					r := commit.Record{
						Participant: commit.Participant{Node: "there", Grain: key.Grain, Activation: 1}, Revision: 1,
						Reads: []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key, Value: []byte("v")}},
					}
					for _, do := range more {
						do(in, &r)
					}
					in.Merge(r)
					return nil
				}))
			}
		}

		commits(tuning.Get().CalmFrom)
		require.Zero(t, untold(), "each was alone")
		for range tuning.Get().BusyFrom {
			go func() { _ = atomic(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }) }() // they end with the test
		}
		synctest.Wait()
		for range 2 {
			commits(3)
			time.Sleep(tuning.Get().HoldTime - time.Nanosecond)
			commits(2)
			require.Equal(t, 5, untold())
			time.Sleep(time.Nanosecond)
			require.Zero(t, untold())
		}
		commits(1, func(in *link.Branch, _ *commit.Record) { in.Mode |= link.ModePlanned })
		require.Zero(t, untold(), "it had a plan")
		passes := func(_ *link.Branch, r *commit.Record) { r.Passed = true }
		reads := func(_ *link.Branch, r *commit.Record) {
			r.Reads = append(r.Reads, commit.Read{Key: commit.StateKey{Grain: r.Participant.Grain, State: 2}})
		}
		commits(1, passes, reads)
		require.Zero(t, untold(), "a writer of the other state would wait")
		c.Silo = false
		commits(1)
		require.Zero(t, untold(), "a client may exit at any time")
		c.Silo = true
		commits(1, passes)
		commits(1, reads)
		require.Equal(t, 2, untold())

		require.Error(t, atomic(func(context.Context) error { return errors.New("no") }))
		require.Zero(t, untold(), "attempts wait for outcomes now")
		commits(tuning.Get().CalmFrom - 1)
		require.Zero(t, untold(), "one has failed lately")
		commits(1)
		require.Equal(t, 1, untold())
		c.Stop()
		require.Zero(t, untold())
	})
}

func TestOnlyInSmallClustersAllSilosHearOfALostCall(t *testing.T) {
	t.Parallel()
	told := func(silos int, doom error) (n int) {
		c, _ := coordinator(t, faults{})
		table := &view.Table{Number: 1, Members: []view.Member{{Addr: "gone", State: view.Dead}, {Addr: "here", State: view.Active}}}
		for i := range silos - 1 {
			table.Members = append(table.Members, view.Member{Addr: fmt.Sprint(i), State: view.Active})
		}
		c.Views = &view.Holder{}
		c.Views.Set(table)
		c.Tell = func(string, link.Notice) { n++ }
		ctx, cancel := context.WithCancel(t.Context())
		require.Error(t, c.Atomic(ctx, wire.Closure{Run: func(ctx context.Context) error {
			link.BranchOf(wire.BlockOf(ctx)).Doom(doom)
			cancel()
			return doom
		}}, nil))
		return n
	}
	require.Equal(t, tuning.Get().MostTold, told(tuning.Get().MostTold, wire.ErrUnknown))
	require.Equal(t, 1, told(tuning.Get().MostTold+1, wire.ErrUnknown))
	require.Equal(t, 1, told(tuning.Get().MostTold, commit.ErrWounded))
}
