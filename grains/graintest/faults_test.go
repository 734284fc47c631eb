package graintest

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

// keyAt returns the key of a purse on the i-th silo.
func (c *Cluster) keyAt(i int) int64 {
	for key := int64(0); ; key++ {
		if at, _ := c.View().Owner(purse.GetPurse(c, key).GrainID()); at.Addr == c.addr(i) {
			return key
		}
	}
}

func TestFaults(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(t *testing.T, c *Cluster, add func(from int) error){
		"the messages of a paused silo wait": func(t *testing.T, c *Cluster, add func(int) error) {
			began := time.Now()
			c.Pause(0)
			time.AfterFunc(300*time.Millisecond, func() { c.Resume(0) })
			require.NoError(t, add(1))
			require.GreaterOrEqual(t, time.Since(began), 300*time.Millisecond)
		},
		"the grains of a paused silo move": func(t *testing.T, c *Cluster, add func(int) error) {
			c.Pause(0)
			time.Sleep(10 * time.Second)
			require.NoError(t, add(1))
		},
		"only the majority of a partition serves": func(t *testing.T, c *Cluster, add func(int) error) {
			c.Partition(0)
			time.Sleep(10 * time.Second)
			require.ErrorIs(t, add(0), grains.ErrNoLease)
			require.NoError(t, add(1))
		},
		"a dropped reply leaves the outcome unknown": func(t *testing.T, c *Cluster, add func(int) error) {
			c.Drop(0, 1)
			require.ErrorIs(t, add(1), grains.ErrUnknown)
		},
		"a delayed call arrives late": func(t *testing.T, c *Cluster, add func(int) error) {
			began := time.Now()
			c.Delay(1, 0, 100*time.Millisecond)
			require.NoError(t, add(1))
			require.GreaterOrEqual(t, time.Since(began), 100*time.Millisecond)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := Start(t, 3, purse.Grains())
				key := c.keyAt(0)
				add := func(from int) error {
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
					defer cancel()
					return purse.GetPurse(c.Silo(from), key).Change(ctx, 1)
				}
				require.NoError(t, add(1))

				test(t, c, add)
				c.Heal()
				c.Settle()
				require.NoError(t, add(0))
			})
		})
	}
}

// A silo can restart before the client has fetched the membership again. The old membership looks settled too.
func TestSettleWaitsForTheRestartedSilo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, 3, purse.Grains())
		for round := range 12 {
			i := round % 3
			id := purse.GetPurse(c, c.keyAt(i)).GrainID()
			before, _ := c.View().Owner(id)
			c.Kill(i)
			c.Restart(i)
			c.Settle()
			_, still := c.View().Has(before.Run)
			require.False(t, still, "silo %d", i)
			require.Len(t, c.View().Living(), 3)
			require.True(t, c.View().Settled())
		}
	})
}

// A removed silo joins again by itself. The client may still have the membership from before.
func TestSettleRefusesAMembershipFromBeforeARemoval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, 3, purse.Grains())
		before := c.View()
		c.Partition(0)
		time.Sleep(20 * time.Second)
		c.Heal()
		c.Settle()
		require.True(t, c.isStableMembership(before), "it looks settled")
		require.False(t, c.settled(before))
	})
}

// The client can learn of a membership before the last silo does.
func TestSettleRefusesAMembershipThatASiloLacks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, 3, purse.Grains())
		c.Settle()
		next := *c.View()
		require.True(t, c.settled(&next))

		next.Number++
		require.False(t, c.settled(&next))
	})
}

// A paused silo keeps its connections, so only the membership tells the client that no answer will come. The removal is the
// first change of the membership that this client sees.
func TestAClientGivesUpOnASiloThatIsRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := Start(t, 3, purse.Grains())
		c.Settle()
		client, err := cluster.Connect(t.Context(), cluster.Config{
			Silos: c.addr(1), Grains: purse.Shared(), Network: c.network.Messages, Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, client.Close()) }()

		there := purse.GetPurse(client, c.keyAt(2))
		require.NoError(t, there.Change(t.Context(), 1))

		c.Pause(2)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		require.ErrorIs(t, there.Change(ctx, 1), grains.ErrUnknown)
		require.Less(t, time.Since(began), 15*time.Second)
	})
}
