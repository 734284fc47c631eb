package failover

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// All silos come back at new addresses, as pods do after an outage. Their old addresses drop all packets.
func TestAClientFindsSilosThatHaveMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const silos, clientAddr = 8, "app:1"
		before := rig.Addrs(silos, "old-%d:7000")
		after := rig.Addrs(silos, "new-%d:7000")

		c := rig.New(silo.Config{Grains: shop.Grains(), Join: strings.Join(before[:3], ",")}, before...)
		defer time.Sleep(time.Minute)
		defer c.Kill()
		require.NoError(t, c.Start(t.Context()))

		client, err := c.Network.Connect(t.Context(), cluster.Config{Silos: before[0] + "," + after[0], Listen: clientAddr, Logger: rig.Quiet})
		require.NoError(t, err)
		defer client.Close()
		time.Sleep(3 * time.Second)

		for _, addr := range before {
			c.Network.Messages.Cut(clientAddr, addr)
		}
		c.Kill()

		for i, addr := range after {
			c.Configs[i].Advertise = addr
			c.Configs[i].Join = strings.Join(after[:3], ",")
		}
		require.NoError(t, c.Start(t.Context()))

		serving := time.Now()
		for answered := false; !answered; {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			answered = shop.GetWallet(client, shop.WalletID(1)).Deposit(ctx, 1) == nil
			cancel()

			require.Less(t, time.Since(serving), 5*time.Second)
		}
	})
}

// Calls that wait for a failover share one request at a time, which a silo holds until it has the next membership.
func TestWaitingCallsShareTheirRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startStore(t)

		var messages atomic.Int64
		s.Network.Messages.Tamper(func(from, to string, service actor.Service) (drop bool, delay time.Duration) {
			if service == link.ServiceView && !strings.HasPrefix(from, "silo-") {
				messages.Add(1)
			}
			return false, 0
		})

		victim := s.choose(leadsNothing)
		messages.Store(0)
		s.Kill(victim)
		require.NoError(t, s.depositInAll())

		require.Positive(t, messages.Load())
		require.Less(t, messages.Load(), int64(30), "two loops with two requests per second, and a search")
	})
}
