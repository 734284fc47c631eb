package core

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/suites/hooks"
)

// Each hook in turn panics, or hangs without a look at its context. Other grains answer, and the silos stop in time.
func TestAFailingHookHarmsNobodyElse(t *testing.T) {
	t.Parallel()
	for _, hook := range []string{
		"constructor", "OnActivate", "OnDeactivate", "HandOver", "TakeOver", "timer", "reminder", "durable call", "observer", "subscriber",
	} {
		for _, how := range []string{"panics", "hangs"} {
			t.Run(hook+" "+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { failHook(t, hook, how == "hangs") })
			})
		}
	}
}

func failHook(t *testing.T, hook string, hangs bool) {
	var reached atomic.Bool
	c := graintest.Start(t, 3, hooks.Grains(func(in string) {
		if in != hook {
			return
		}

		reached.Store(true)
		if !hangs {
			panic("in " + hook)
		}

		<-t.Context().Done()
	}))

	for i := range 3 {
		ctx := within(t, time.Second)
		for key := range int64(12) {
			go hooks.GetSubject(c, key).Arm(ctx) // it may fail
		}

		time.Sleep(2 * time.Second)
		for key := range int64(12) {
			if i < 2 { // the last silo has no majority
				require.NoError(t, hooks.GetBystander(c, key).Ping(within(t, 10*time.Second)))
			}
		}

		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			_ = c.Stop(within(t, 2*time.Second), i) // it may report what it has cut off
		}()

		select {
		case <-stopped:
		case <-time.After(8 * time.Second):
			require.FailNow(t, "Stop waits for the hook", "silo %d", i)
		}
	}

	require.True(t, reached.Load())
}

func TestAGrainComesBackAfterOnDeactivateHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, hooks.Grains(func(hook string) {
			if hook == "OnDeactivate" {
				<-t.Context().Done()
			}
		}))

		subject := hooks.GetSubject(c, 1)
		require.NoError(t, subject.Leave(t.Context()))
		synctest.Wait()
		require.ErrorIs(t, subject.Leave(within(t, 20*time.Second)), context.DeadlineExceeded)
		require.NoError(t, subject.Leave(within(t, 20*time.Second)))
	})
}
