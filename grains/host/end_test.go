package host_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/txn"
)

// A turn that has yielded to a client's transaction ends when its silo is partitioned and stops, although the silo never learns
// how the client's transaction has ended.
func TestNoTurnWaitsForABlockWhenTheHostHasEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 1)
		silo, client, key := w.silos[0], w.client(), w.key(0, 0)
		begun := make(chan struct{})
		held := make(chan struct{})
		over := make(chan struct{})
		go func() {
			_ = txn.Atomic(context.Background(), client, func(ctx context.Context) error {
				select {
				case <-begun: // another attempt
				default:
					close(begun)
				}

				<-held
				_ = w.call(ctx, client, key, func(ctx context.Context, g *grain) error { return g.add(ctx, 1) })
				<-over

				return nil
			})
		}()

		<-begun
		time.Sleep(time.Second) // the other transaction is younger
		var ended atomic.Bool
		go func() {
			_ = w.call(context.Background(), silo, key, func(ctx context.Context, g *grain) error {
				tries := 0
				return txn.Atomic(ctx, g, func(ctx context.Context) error {
					err := g.add(ctx, 1)
					tries++
					if tries == 1 {
						close(held)
						<-ctx.Done()
					}

					return err
				})
			})

			ended.Store(true)
		}()

		time.Sleep(time.Second)
		require.False(t, ended.Load())

		dead, cancel := context.WithCancel(t.Context())
		cancel()
		_ = silo.node.Stop(dead)
		_ = silo.host.Stop(dead)
		time.Sleep(time.Minute)
		require.True(t, ended.Load())

		close(over)
	})
}
