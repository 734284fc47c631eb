package references

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// logReader gets the log of a test cluster, which graintest writes for tests that have failed.
type logReader struct {
	testing.TB
	log strings.Builder
}

func (r *logReader) Failed() bool      { return true }
func (r *logReader) Output() io.Writer { return &r.log }

// grainc cannot see these goroutines, because the method reaches them through a function value.
func TestASiloWarnsOfGoroutinesInAReentrantMethod(t *testing.T) {
	t.Parallel()
	goroutines := func(ctx context.Context, calls ...call) error {
		var running sync.WaitGroup
		for _, call := range calls {
			running.Go(func() { assert.NoError(t, call(ctx)) })
		}
		running.Wait()
		return nil
	}

	for warnings, fanOut := range []func(context.Context, ...call) error{grains.Parallel, goroutines} {
		var reader logReader
		synctest.Test(t, func(t *testing.T) {
			reader.TB = t
			star := GetRunner(graintest.Start(&reader, 3, Grains()), "star")
			publish := Step(func(ctx context.Context, self *runner) error {
				return fanOut(ctx, forEach(self, 5, func(ctx context.Context, to Runner) error { return to.Plain(ctx, sleep(time.Second)) })...)
			})

			require.NoError(t, star.Reentrant(t.Context(), publish))
			require.NoError(t, star.Reentrant(t.Context(), publish))
		})
		require.Equal(t, warnings, strings.Count(reader.log.String(), "Use grains.Parallel"))
	}
}
