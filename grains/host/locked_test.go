package host_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A reader that is locked to its thread, as those of programs with a graphical interface are, leaves a stream early.
func TestAStreamOfALockedThread(t *testing.T) {
	t.Parallel()
	eachPlace(t, func(t *testing.T, w *world, key string) {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()

		ctx := within(t, 20*time.Second)
		for range 3 {
			n := 0
			for v, err := range w.list(ctx, w.silos[0], key, upTo(1000)) {
				require.NoError(t, err)
				require.EqualValues(t, n, v)
				n++
				if n == 20 {
					break
				}
			}
		}

		soon(t, "the streams have ended", func() bool { return w.silos[0].host.StreamBytes()+w.silos[1].host.StreamBytes() == 0 })
	})
}
