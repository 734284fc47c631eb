package backoff

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTasksWaitOnlyForWhatBeganBeforeClose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tasks Tasks
		var ended atomic.Int32
		takes := func(d time.Duration) func() {
			return func() {
				time.Sleep(d)
				ended.Add(1)
			}
		}
		require.True(t, tasks.TryGo(takes(time.Second)))

		tasks.Go(takes(2 * time.Second))
		tasks.Close()
		require.False(t, tasks.TryGo(takes(time.Second)))

		tasks.Go(takes(time.Minute))
		tasks.Wait()
		require.EqualValues(t, 2, ended.Load())

		time.Sleep(time.Hour)
		require.EqualValues(t, 3, ended.Load())
	})
}
