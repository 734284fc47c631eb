package host_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn"
)

// The first request of a call gets its turn only after the retry has committed. The grain refuses each of its attempts, and
// other transactions wait for as long as it keeps trying.
func TestACallThatItsRetryHasOvertakenEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 2)
		ctx := within(t, 20*time.Second)
		key := w.key(1, 0)
		var first []byte
		w.loses = func(_ *node, request []byte) bool {
			first = slices.Clone(request)
			return true
		}

		var runs atomic.Int64
		deposit := func(ctx context.Context, g *grain) error {
			if runs.Add(1) == 1 { // this run only records the request
				return nil
			}
			return adds(5)(ctx, g)
		}

		id, unknown := txn.IDOf(w.call(ctx, w.silos[0], key, deposit))
		require.True(t, unknown)
		w.loses = nil
		require.NoError(t, w.call(txn.Retry(ctx, id), w.silos[0], key, deposit))

		began := time.Now()
		_, err := w.silos[1].host.Serve(ctx, first)
		require.NoError(t, err)
		require.Less(t, time.Since(began), time.Second)
		require.EqualValues(t, 3, runs.Load())
		require.EqualValues(t, 5, w.value(key))
	})
}
