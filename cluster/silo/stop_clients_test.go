package silo_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

func TestStopWaitsForAClientThatStandsStill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { stopBesideAStarvedClient(t, 0) })
}

// stopBesideAStarvedClient stops a silo while a client stands still for three seconds. Its calls take some time, and go by
// the view that it had before. None may fail.
func stopBesideAStarvedClient(t *testing.T, callsTake time.Duration) {
	slow := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
		time.Sleep(callsTake)
		return next(ctx)
	}

	f := newFleet(t, 3, silo.Config{Incoming: []grains.Interceptor{slow}})
	time.Sleep(5 * time.Second) // each silo has its slots
	c, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
	require.NoError(t, err)
	defer func() { assert.NoError(t, c.Close()) }()

	var calls sync.WaitGroup
	callFrom := func(first int64) {
		for key := first; key < first+30; key++ {
			calls.Go(func() { assert.NoError(t, purse.GetPurse(c, key).Change(t.Context(), 1)) })
		}
	}

	callFrom(0) // long ones keep the silo leaving until the client runs again
	time.Sleep(time.Second + callsTake/2)

	f.config.Network.Messages.Pause("client:1")
	callFrom(100)
	time.AfterFunc(3*time.Second, func() { f.config.Network.Messages.Resume("client:1") })
	require.NoError(t, f.up[0].Stop(within(t, time.Minute)))
	calls.Wait()
}

// A client that goes on sending is answered, and one that stands still is waited for, but not for ever.
func TestStopWaitsForClientsWithinABound(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sends, limit, stops time.Duration
		standsStill         bool
	}{
		"it sends no more":        {limit: time.Minute},
		"it sends for some time":  {sends: 3 * time.Second, limit: time.Minute, stops: 3 * time.Second},
		"it sends for ever":       {sends: 10 * time.Second, limit: time.Minute, stops: 5 * time.Second},
		"it never runs again":     {standsStill: true, limit: time.Minute, stops: 7 * time.Second}, // and two for its answers
		"the stop has a deadline": {sends: 10 * time.Second, limit: 4 * time.Second, stops: 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 3, silo.Config{})
				messages := f.config.Network.Messages
				node, err := actor.Start(actor.Config{Addr: "client:1", Network: messages, Logger: f.config.Logger})
				require.NoError(t, err)
				defer func() { require.NoError(t, node.Stop(t.Context())) }()

				send := func() { _, _ = node.Request(t.Context(), fleetAddr(0), link.ServiceCalls, nil) }
				send()
				if c.standsStill {
					messages.Pause("client:1")
					defer messages.Resume("client:1")
				}

				began := time.Now()
				var sender sync.WaitGroup
				defer sender.Wait()

				sender.Go(func() {
					for time.Since(began) < c.sends {
						send()
						time.Sleep(5 * time.Millisecond)
					}
				})

				require.NoError(t, f.up[0].Stop(within(t, c.limit)))
				require.GreaterOrEqual(t, time.Since(began), c.stops)
				require.Less(t, time.Since(began), c.stops+3*time.Second)
			})
		})
	}
}

// The silo may be gone before such a call ends. So it names the holder, and does not forward the call.
func TestALongCallToASiloThatLeaves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { stopBesideAStarvedClient(t, 15*time.Second) })
}
