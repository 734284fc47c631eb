package silo_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// requireVoters requires that only these silos vote, in the membership log and in each further ledger.
func requireVoters(t *testing.T, r *cluster.Report, want ...string) {
	t.Helper()

	var voters []string
	for _, s := range r.Silos {
		if s.Log == cluster.LogVoter {
			voters = append(voters, s.Addr)
		}
	}
	require.ElementsMatch(t, want, voters)

	for _, ledger := range r.Ledgers {
		var replicas []string
		for _, replica := range ledger.Replicas {
			replicas = append(replicas, replica.Addr)
		}
		require.ElementsMatch(t, want, replicas, "ledger %d", ledger.Number)
	}
}

// Four diskless silos bootstrap the cluster, so they begin with all votes and lead all logs.
func TestSilosWithDisksOutliveThoseWithout(t *testing.T) {
	t.Parallel()

	for _, ledgers := range []int{1, 3} {
		t.Run(fmt.Sprint("ledgers=", ledgers), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 4, silo.Config{Ledgers: ledgers})
				fill(t, f.up[0])
				time.Sleep(11 * time.Second)
				require.Empty(t, f.report().Warnings)

				f.disks = map[int]*silo.Disk{4: silo.NewDisk(), 5: silo.NewDisk(), 6: silo.NewDisk()}
				durable := []string{fleetAddr(4), fleetAddr(5), fleetAddr(6)}
				f.start(4, 5, 6)
				time.Sleep(15 * time.Second)
				requireVoters(t, f.report(), durable...)

				require.NoError(t, f.up[4].Stop(t.Context()))
				time.Sleep(5 * time.Second)
				requireVoters(t, f.report(), durable...)
				f.start(4)
				time.Sleep(11 * time.Second)

				r := f.report()
				requireVoters(t, r, durable...)
				require.Empty(t, r.Problems)
				require.Contains(t, strings.Join(r.Warnings, "\n"), "Config.DataDir")

				f.kill(0, 1, 2, 3)
				time.Sleep(15 * time.Second)
				requireCapital(t, f.up[4])
			})
		})
	}
}

// The last diskless voter is the leader. Until it has handed over, its crash would stop the log permanently.
func TestADisklessLeaderHandsOverWithoutDelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{})
		fill(t, f.up[0])
		time.Sleep(11 * time.Second)

		f.disks = map[int]*silo.Disk{3: silo.NewDisk()}
		f.start(3)
		time.Sleep(4 * time.Second)
		requireVoters(t, f.report(), fleetAddr(3))

		f.kill(0, 1, 2)
		time.Sleep(15 * time.Second)
		requireCapital(t, f.up[3])
	})
}

func TestDisklessSilosGoOnWhenTheOnlySiloWithADiskLeaves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{})
		fill(t, f.up[0])
		f.disks = map[int]*silo.Disk{3: silo.NewDisk()}
		f.start(3)
		time.Sleep(15 * time.Second)
		requireVoters(t, f.report(), fleetAddr(3))

		require.NoError(t, f.up[3].Stop(t.Context()))
		time.Sleep(5 * time.Second)
		requireCapital(t, f.up[0])

		f.start(3)
		time.Sleep(15 * time.Second)
		requireVoters(t, f.report(), fleetAddr(3))
	})
}

func TestTheLastOfSeveralSilosWithDisksIsNotDrained(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{})
		f.disks = map[int]*silo.Disk{3: silo.NewDisk(), 4: silo.NewDisk()}
		f.start(3, 4)
		time.Sleep(15 * time.Second)

		require.NoError(t, f.up[4].Stop(t.Context()))
		time.Sleep(5 * time.Second)

		require.ErrorContains(t, f.operator.Drain(t.Context(), fleetAddr(3), nil), "none can take this silo's vote")
	})
}
