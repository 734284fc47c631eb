package references

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// chain returns a step that calls one runner after the other, and passes the error of the call that fails to refused.
func chain(calls int64, refused func(error)) int {
	var made atomic.Int64
	var step int
	step = Step(func(ctx context.Context, self *runner) error {
		n := made.Add(1)
		if n > calls {
			return nil
		}

		err := GetRunner(self, fmt.Sprint(n)).Plain(ctx, step)
		if err != nil {
			refused(err)
		}
		return nil
	})

	return step
}

func TestALongChainIsNotExecuted(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		refusals := make(chan error, 1) // only the innermost call fails

		require.NoError(t, GetRunner(c, "first").Plain(t.Context(), chain(1000, func(err error) { refusals <- err })))

		err := <-refusals
		require.ErrorIs(t, err, grains.ErrNotExecuted)
		require.ErrorIs(t, err, grains.ErrTooLarge)
		require.False(t, errors.Is(err, grains.ErrUnknown))
	})
}

func TestALongChainStillWorksOnOneSiloWithoutLocationTransparency(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())

		require.NoError(t, GetRunner(c, "first").Plain(t.Context(), chain(1000, func(err error) { t.Error(err) })))
	})
}
