package link

import (
	"context"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// chore is a call that runs a function.
type chore struct {
	sized
	do func(context.Context)
}

func withQueues(t *testing.T) (o *Outbox, queue func(ctx context.Context, grain int, do func(context.Context))) {
	o = &Outbox{Deliver: func(ctx context.Context, _ view.Grant, _ wire.ID, inv wire.Invocation) error {
		inv.(chore).do(ctx)
		return nil
	}}

	return o, func(ctx context.Context, grain int, do func(context.Context)) {
		assert.NoError(t, o.Queue(ctx, view.Grant{}, wire.NewID("kind", strconv.Itoa(grain)), chore{do: do}))
	}
}

func TestACallThatHangsHoldsUpOnlyItsTrayAndNotForLong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, queue := withQueues(t)
		o.Calls = 300
		let := make(chan struct{})
		var begun atomic.Int32
		for i := range 300 {
			queue(t.Context(), i%100, func(context.Context) {
				begun.Add(1)
				<-let
			})
		}

		require.ErrorIs(t, o.Queue(t.Context(), view.Grant{}, target, chore{}), wire.ErrOverloaded)
		synctest.Wait()
		require.EqualValues(t, 100, begun.Load())

		time.Sleep(tuning.Get().TrayTime)
		synctest.Wait()
		require.EqualValues(t, 300, begun.Load())

		close(let)
		o.Wait(t.Context())
		require.Equal(t, wire.OneWayCounts{Delivered: 300, Refused: 1}, o.Counts())
	})
}

func TestWhatClosesATrayAtOnce(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first  func(context.Context)
		closes bool
	}{
		"a wait":                {func(ctx context.Context) { <-ctx.Done() }, true},
		"the end of the worker": {func(context.Context) { runtime.Goexit() }, true},
		"the wait for the turn": {func(ctx context.Context) { <-KeepTray(ctx).Done() }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, queue := withQueues(t)
			let := make(chan struct{})
			var ran atomic.Bool
			queue(t.Context(), 0, func(ctx context.Context) {
				<-let
				c.first(ctx)
			})

			queue(t.Context(), 0, func(context.Context) { ran.Store(true) })
			close(let)
			synctest.Wait()
			require.Equal(t, c.closes, ran.Load(), name)

			o.Close(t.Context())
		})
	}
}

func TestTheContextOfACallInATray(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, queue := withQueues(t)
		ctx, cancel := context.WithTimeout(wire.WithValue(t.Context(), "a", "b"), time.Minute)
		queue(ctx, 0, func(own context.Context) {
			<-ctx.Done()
			v, _ := wire.ValueOf(own, "a")
			assert.Equal(t, "b", v)
			assert.NoError(t, own.Err())

			time.Sleep(time.Minute)
			assert.Equal(t, context.DeadlineExceeded, own.Err())
			assert.Equal(t, context.DeadlineExceeded, context.Cause(own))
		})

		var kept context.Context
		queue(t.Context(), 1, func(own context.Context) { kept = own })
		cancel()
		synctest.Wait()
		require.Equal(t, context.Canceled, kept.Err(), "the call is over")

		o.Wait(t.Context())
	})
}

func TestEachCallInATrayIsMadeOnce(t *testing.T) {
	t.Parallel()

	o, queue := withQueues(t)
	var made [8][1000]int
	var senders sync.WaitGroup
	for s := range made {
		senders.Go(func() {
			for i := range made[s] {
				queue(t.Context(), i%(1+3*s), func(ctx context.Context) {
					made[s][i]++
					if i%97 == 0 {
						ctx.Done()
					}
				})
			}
		})
	}

	senders.Wait()
	o.Wait(t.Context())

	for s := range made {
		for _, n := range made[s] {
			require.Equal(t, 1, n)
		}
	}
}
