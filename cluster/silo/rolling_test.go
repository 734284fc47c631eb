package silo_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
	"github.com/martinelli-go/martinelli/txn"
)

// Purses pay each other, so their transactions wait for each other while they move.
func TestARollingRestartAbortsNoBlock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{})
		client, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
		require.NoError(t, err)
		defer client.Close()

		fill(t, client)
		f.config.Network.Messages.Tamper(func(string, string, actor.Service) (bool, time.Duration) { return false, 5 * time.Millisecond })
		ctx, stop := context.WithCancel(t.Context())
		var payers sync.WaitGroup
		var paid atomic.Int64
		defer payers.Wait()
		defer stop()

		for from := range int64(fleetPurses) {
			payers.Go(func() {
				for ctx.Err() == nil {
					err := purse.GetPurse(client, from).Pay(t.Context(), from^1, 1)
					assert.NotErrorIs(t, err, txn.ErrAborted)
					if err == nil {
						paid.Add(1)
					}

					time.Sleep(time.Millisecond)
				}
			})
		}

		for i := range 3 {
			require.NoError(t, f.up[i].Stop(within(t, time.Minute)))
			f.start(i)
			time.Sleep(time.Second)
		}

		stop()
		payers.Wait()
		f.config.Network.Messages.Tamper(func(string, string, actor.Service) (bool, time.Duration) { return false, 0 })
		time.Sleep(time.Second) // until no message is on its way
		require.Positive(t, paid.Load())

		requireCapital(t, client)
	})
}
