package failover

import (
	"context"
	"errors"
	"flag"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

var (
	kills    = flag.Int("kills", 10, "how often a leader is killed, and how often a follower")
	noLimits = flag.Bool("no-limits", false, "only report the figures, for the benchmark to judge")
)

const (
	// wallets is large enough that each of three silos has one.
	wallets = 32
	// killsPerCluster keeps the logs short, which each restart replays.
	killsPerCluster = 20
	// longestOutage is the wait of a last renewal for its batch, 1.1 leases, two ticks, and one pause of a call.
	longestOutage = (200 + 2750 + 2*50 + 200) * time.Millisecond
)

// An outage lasts from the kill until a client has committed a deposit in every wallet.
func TestOutage(t *testing.T) {
	t.Parallel()

	var leader, follower []float64
	for len(leader) < *kills {
		synctest.Test(t, func(t *testing.T) {
			s := startStore(t)
			for range min(killsPerCluster, *kills-len(leader)) {
				// Both kills have the same phase, and the phases cover the time between two renewals evenly.
				phase := 500 * time.Millisecond * time.Duration(len(leader)) / time.Duration(*kills)
				leader = append(leader, s.outage(leadsMembership, phase).Seconds())
				follower = append(follower, s.outage(leadsNothing, phase).Seconds())
			}
		})
	}

	t.Logf("outages in seconds: leader %.2f, follower %.2f", leader, follower)
	for name, seconds := range map[string]float64{
		"leader": stats.Median(leader), "leader-longest": slices.Max(leader),
		"follower": stats.Median(follower), "follower-longest": slices.Max(follower),
	} {
		t.Attr(name, strconv.FormatFloat(seconds, 'f', -1, 64))
	}

	if !*noLimits {
		require.LessOrEqual(t, stats.Median(leader), 1.15*stats.Median(follower))
		require.LessOrEqual(t, slices.Max(follower), longestOutage.Seconds())
		require.LessOrEqual(t, slices.Max(leader), longestOutage.Seconds())
	}
}

func leadsMembership(s cluster.SiloReport) bool { return s.Leads }
func leadsNothing(s cluster.SiloReport) bool    { return !s.Leads && !s.LeadsLedger }

// store is three silos of the shop, and a client.
type store struct {
	*rig.Cluster
	t      *testing.T
	client *cluster.Client
}

func startStore(t *testing.T) *store {
	silos, err := rig.Start(t.Context(), 3, silo.Config{Grains: shop.Grains()})
	require.NoError(t, err)
	t.Cleanup(func() {
		silos.Kill()
		time.Sleep(time.Minute)
	})

	client, err := silos.Connect(t.Context(), cluster.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })

	return &store{Cluster: silos, t: t, client: client}
}

// outage kills a silo, and starts it again after the outage.
func (s *store) outage(isVictim func(cluster.SiloReport) bool, phase time.Duration) time.Duration {
	victim := s.choose(isVictim)
	require.NoError(s.t, s.depositInAll())
	time.Sleep(phase)

	began := time.Now()
	s.Network.Kill(s.Configs[victim].Advertise)

	var deposits errgroup.Group
	var outage time.Duration
	deposits.Go(func() error {
		err := s.depositInAll()
		outage = time.Since(began)
		return err
	})

	s.Kill(victim)
	require.NoError(s.t, deposits.Wait())
	require.NoError(s.t, s.Start(s.t.Context(), victim))

	return outage
}

// choose waits until the cluster is healthy and no slot moves. It returns the number of a victim.
func (s *store) choose(isVictim func(cluster.SiloReport) bool) int {
	config := cluster.Config{Silos: s.Configs[0].Join, Network: s.Network.Messages, Logger: rig.Quiet}
	isUnsettled := func(one cluster.SiloReport) bool { return one.Moving > 0 || one.Slots == 0 }

	for range 60 {
		time.Sleep(time.Second)

		status, err := cluster.Inspect(s.t.Context(), config, cluster.Inspection{})
		if err != nil || len(status.Problems) > 0 || slices.ContainsFunc(status.Silos, isUnsettled) {
			continue
		}

		if i := slices.IndexFunc(status.Silos, isVictim); i >= 0 {
			return slices.IndexFunc(s.Configs, func(c silo.Config) bool { return c.Advertise == status.Silos[i].Addr })
		}
	}

	require.FailNow(s.t, "the cluster has not settled")
	return 0
}

// depositInAll repeats a deposit whose outcome is unknown.
func (s *store) depositInAll() error {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()

	return rig.Each(ctx, wallets, wallets, func(ctx context.Context, i int) error {
		for {
			err := shop.GetWallet(s.client, shop.WalletID(i)).Deposit(ctx, 1)
			if !errors.Is(err, grains.ErrUnknown) || ctx.Err() != nil {
				return err
			}
		}
	})
}
