package contexts

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// within makes a call with a timeout, and checks that it returns in time.
func within(t *testing.T, timeout time.Duration, name string, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()

	began := time.Now()
	err := call(ctx)
	assert.LessOrEqual(t, time.Since(began), timeout, "%s has returned late: %v", name, err)

	return err
}

// Each run is asked from all silos, so also from its own.
func TestABusyRunAnswersByTheDeadline(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		require.NoError(t, Slow.At(c, "busy").Start(t.Context(), Run{}))

		var calls sync.WaitGroup
		for range 40 {
			for i := range 3 {
				run := Slow.At(c.Silo(i), "busy")
				for name, call := range map[string]func(context.Context) error{
					"Status": func(ctx context.Context) error {
						_, err := run.Status(ctx)
						return err
					},
					"Data": func(ctx context.Context) error {
						_, err := run.Data(ctx)
						return err
					},
					"Wait": func(ctx context.Context) error {
						_, err := run.Wait(ctx)
						return err
					},
					"Start": func(ctx context.Context) error { return run.Start(ctx, Run{}) },
					"Status in a transaction": func(ctx context.Context) error {
						return txn.Atomic(ctx, c.Silo(i), func(ctx context.Context) error {
							_, err := run.Status(ctx)
							return err
						})
					},
				} {
					calls.Go(func() {
						if err := within(t, 3*time.Second, name, call); err != nil {
							assert.ErrorIs(t, err, context.DeadlineExceeded, name)
						}
					})
				}
			}

			time.Sleep(time.Second)
		}

		calls.Wait()

		_, err := Slow.At(c, "busy").Wait(t.Context())
		require.NoError(t, err)
	})
}

func TestACancelThatTimesOutSaysWhetherItMayHaveHappened(t *testing.T) {
	// The interceptor stands for anything that delays a call after it has had its turn.
	delay := func(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
		err := next(ctx)
		if call.Method == "Cancel" {
			time.Sleep(10 * time.Second)
		}

		return err
	}

	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		for runner := range 3 {
			// Cancel comes before the first step, and takes effect.
			idle := Slow.At(c.Silo(runner), "idle")
			require.NoError(t, idle.Start(t.Context(), Run{}))

			err := within(t, 2*time.Second, "Cancel", idle.Cancel)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, err, grains.ErrUnknown)
			require.NotErrorIs(t, err, grains.ErrNotExecuted)

			_, err = idle.Wait(t.Context())
			require.ErrorIs(t, err, txn.ErrCancelled)
			require.NoError(t, idle.Delete(t.Context()))
		}

		// Cancel comes during a step, and never gets its turn. Only the run's own silo is sure to know that.
		require.NoError(t, Slow.At(c, "busy").Start(t.Context(), Run{}))
		time.Sleep(2 * time.Second)

		notExecuted := 0
		for i := range 3 {
			err := within(t, 2*time.Second, fmt.Sprint("Cancel from silo ", i), Slow.At(c.Silo(i), "busy").Cancel)
			require.ErrorIs(t, err, context.DeadlineExceeded)

			if errors.Is(err, grains.ErrNotExecuted) {
				notExecuted++
			} else {
				require.ErrorIs(t, err, grains.ErrUnknown)
			}
		}
		require.NotZero(t, notExecuted)

		_, err := Slow.At(c, "busy").Wait(t.Context())
		require.NoError(t, err)
	}, delay)
}
