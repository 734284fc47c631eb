package pipelining

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// Transactions that lock books in different orders collide, so their silo queues them for serial execution. Calls of a method with a
// stale hint give up in that queue, and must still have their turn afterwards.
func TestTheTurnIsLentAndTakenBackInSerialExecution(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		const callers, rounds, work = 12, 20, 100 * time.Microsecond

		silo := graintest.Start(t, 1, withHint("AppendTo Edited")).Silo(0)
		keys := []string{t.Name() + "A", t.Name() + "B", t.Name() + "C"}

		for _, key := range keys {
			var turns atomic.Int64
			Scripts.Store(key, Script{
				Attempt: func(int64) {
					turns.Add(1)
					time.Sleep(work)
				},
				After: func(context.Context, Book) {
					before := turns.Add(1)
					time.Sleep(work)
					assert.Equal(t, before, turns.Load(), "another turn ran beside the method")
				},
			})
			defer Scripts.Delete(key)
		}

		var all sync.WaitGroup
		var gaveUp atomic.Int64
		for caller := range callers {
			book := GetBook(silo, keys[caller%len(keys)])
			next := []string{keys[(caller+1)%len(keys)]}

			all.Go(func() {
				for range rounds {
					assert.NoError(t, book.AppendTo(t.Context(), 1, next))
				}
			})
		}
		all.Go(func() {
			for round := range callers * rounds {
				ctx, cancel := context.WithTimeout(t.Context(), 7*work/2)
				err := GetBook(silo, keys[round%len(keys)]).Edited(ctx, 0)
				cancel()

				if errors.Is(err, txn.ErrAborted) {
					gaveUp.Add(1)
				}
			}
		})
		all.Wait()

		metrics := httptest.NewRecorder()
		silo.Handler().ServeHTTP(metrics, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
		require.Regexp(t, `\nmartinelli_block_lane_total [1-9]`, metrics.Body.String())
		require.NotZero(t, gaveUp.Load())

		var sum int64
		for _, key := range keys {
			numbers, err := GetBook(silo, key).Read(t.Context())
			require.NoError(t, err)

			for _, n := range numbers {
				sum += n
			}
		}
		require.EqualValues(t, 2*callers*rounds, sum)
	})
}
