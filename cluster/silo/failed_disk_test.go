package silo

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
)

// withSilosOnDisks runs f on three silos that each have their own disk. The first one leads both logs.
func withSilosOnDisks(t *testing.T, f func(t *testing.T, silos []*server, configs []Config)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := NewNetwork()
		var silos []*server
		var configs []Config
		for i := range 3 {
			config := Config{
				Advertise: fmt.Sprintf("s%d:1", i), Join: "s0:1", Network: network, Disk: NewDisk(), DataDir: "data",
				Logger: slog.New(slog.DiscardHandler),
			}

			s, err := startServer(t.Context(), config)
			require.NoError(t, err)
			t.Cleanup(func() { killServer(s) })
			silos = append(silos, s)
			configs = append(configs, config)
		}

		time.Sleep(10 * time.Second)
		f(t, silos, configs)
	})
}

// returnsWithin returns the result of f, and fails the test if that takes longer than limit.
func returnsWithin(t *testing.T, limit time.Duration, f func() error) error {
	t.Helper()

	result := make(chan error, 1)
	go func() { result <- f() }()

	select {
	case err := <-result:
		return err
	case <-time.After(limit):
		require.FailNow(t, "the call has not returned", "after %v", limit)
		return nil
	}
}

// Raft's main loop is blocked once it has failed to save a term. A silo takes a snapshot when it closes, which needs that loop.
func TestASnapshotEndsAfterADiskFailedInAnElection(t *testing.T) {
	withSilosOnDisks(t, func(t *testing.T, silos []*server, configs []Config) {
		follower := silos[1].serving.Load()
		resume := configs[1].Disk.Stall("data/log/raft", disk.Syncs)
		_ = silos[0].serving.Load().ledgers.LedgerLog.HandTo(consensus.Server{ID: string(follower.self.ID)}) // it cannot win
		time.AfterFunc(time.Millisecond, func() {                                                            // the snapshot has begun
			configs[1].Disk.CutPower(0, 1)
			resume()
		})

		require.ErrorIs(t, returnsWithin(t, time.Second, follower.ledgers.LedgerLog.Snapshot), disk.ErrNoPower)
	})
}

func TestAStartEndsAfterADiskFailed(t *testing.T) {
	withSilosOnDisks(t, func(t *testing.T, silos []*server, configs []Config) {
		network := configs[1].Network
		killServer(silos[1])
		network.Cut("s1:1", "s0:1")
		network.Cut("s1:1", "s2:1")
		time.AfterFunc(20*time.Second, func() { // the silo has opened its files, and waits for a leader
			configs[1].Disk.CutPower(0, 1)
			network.Heal("s1:1", "s0:1")
		})

		require.ErrorIs(t, returnsWithin(t, 30*time.Second, func() error {
			_, err := startServer(t.Context(), configs[1])
			return err
		}), disk.ErrNoPower)
	})
}

// Without its membership log, the silo cannot leave gracefully. Waiting would only delay its restart.
func TestAStopIsQuickAfterADiskFailed(t *testing.T) {
	withSilosOnDisks(t, func(t *testing.T, silos []*server, configs []Config) {
		configs[1].Disk.CutPower(0, 1)
		require.ErrorIs(t, <-silos[1].Failed(), disk.ErrNoPower)
		began := time.Now()
		_ = silos[1].Stop(t.Context()) // closing its files fails too
		require.Less(t, time.Since(began), 2*time.Second)
	})
}
