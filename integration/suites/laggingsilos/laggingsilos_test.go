package laggingsilos

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// A silo gets the ledger two seconds late, and shuts down meanwhile. The others apply the transaction while that silo is
// still the only replica of some of its variables.
func TestACommitOutlivesTheShutdownOfASiloThatLags(t *testing.T) {
	t.Parallel()
	for _, ledgers := range []int{0, 2} {
		t.Run(fmt.Sprint("ledgers=", ledgers), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := startSite(t, 4, ledgers, "")
				s.age()
				s.separateLeaders()
				leaving := s.nonVoters()[0]
				s.pay(0)

				s.stall(s.status().LedgerLeader, leaving, 2*time.Second)
				s.pay(orders)
				time.Sleep(250 * time.Millisecond)
				require.NoError(t, s.stop(leaving))

				time.Sleep(10 * time.Second)
				require.True(t, s.status().Healthy())
				require.NoError(t, s.operator.Remove(t.Context(), leaving, false, nil))
				time.Sleep(10 * time.Second)
				require.Empty(t, s.unpaid(0))
				require.Empty(t, s.unpaid(orders))
			})
		})
	}
}

// A transaction commits just after a silo has left. Another silo has not heard of that yet, so its own view does not show
// that it has become the only replica of some of the variables. This test is not parallel, because it switches marks off.
func TestACommitReachesASiloWhoseMembershipLags(t *testing.T) {
	lost := func(t *testing.T) (keys []int64) {
		synctest.Test(t, func(t *testing.T) {
			s := startSite(t, 7, 0, "")
			s.age()
			s.separateLeaders()
			others := s.nonVoters()
			leaving, lagging := others[0], others[1]
			leader := s.status().Leader

			// No variable is written yet, so the handover does not wait for the silo that lags.
			s.payAfter(0, func() {
				s.stall(leader, lagging, 2500*time.Millisecond)
				began := time.Now()
				require.NoError(t, s.stop(leaving))
				require.Less(t, time.Since(began), 2*time.Second, "the commit must come before the end of the stall")
			})
			time.Sleep(10 * time.Second)
			keys = s.unpaid(0)
		})

		return keys
	}

	require.Empty(t, lost(t))

	t.Run("without marks", func(t *testing.T) {
		faults.Need(t)
		t.Setenv(faults.Variable, faults.Consent)
		require.NoError(t, faults.Set(faults.Marks))
		defer func() { require.NoError(t, faults.Set(faults.None)) }()

		require.NotEmpty(t, lost(t))
	})
}

// A backup has all changes that the ledger keeps for some silo, so its size shows them.
func TestTheLedgerKeepsNothingForASiloThatHasLeft(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := startSite(t, 4, 0, "")
		leaving := s.nonVoters()[0]
		require.NoError(t, s.stop(leaving))
		time.Sleep(2 * time.Second) // The client learns of the departure.

		s.pay(0)
		s.save(4 << 20)
		time.Sleep(5 * time.Second)

		taken, err := s.operator.Backup(t.Context(), filepath.Join(root, "backup"), cluster.BackupOptions{})
		require.NoError(t, err)
		require.Less(t, bytesOfVariables(t, taken), int64(2*drafts*draftBytes))

		// The silo returns from a snapshot that lacks those changes, and becomes the only replica of some orders.
		s.start(leaving)
		time.Sleep(10 * time.Second)
		require.Empty(t, s.unpaid(0))
	})
}

func bytesOfVariables(t *testing.T, b *cluster.Backup) int64 {
	for name, file := range b.Files {
		if strings.HasPrefix(name, "variables") {
			return file.Size
		}
	}
	require.FailNow(t, "the backup has no variables", "%v", b.Files)

	return 0
}

// A silo crashes before it has got a transaction, so only the ledger has some of the writes. Later changes push those out of
// memory. This test is not parallel, because it reads the heap of the process.
func TestTheChangesForACrashedSiloAreKeptOnDisk(t *testing.T) {
	const round = 24 << 20

	root := t.TempDir()
	backup := filepath.Join(root, "backup")
	synctest.Test(t, func(t *testing.T) {
		s := startSite(t, 4, 0, filepath.Join(root, "first"))
		crashed := s.nonVoters()[0]
		s.pay(0)

		s.stall(s.status().LedgerLeader, crashed, 2*time.Second)
		s.pay(orders)
		s.crash(crashed)
		time.Sleep(20 * time.Second)

		heapAfterRound := func() int64 {
			s.save(round)
			s.network.Advance(70 * time.Second)

			return heap()
		}
		before := heapAfterRound()
		grown := (heapAfterRound() - before) / 3
		t.Logf("each silo's heap has grown by %d KiB", grown>>10)
		require.Less(t, grown, int64(round/2))

		taken, err := s.operator.Backup(t.Context(), backup, cluster.BackupOptions{Partial: true})
		require.NoError(t, err)
		require.Greater(t, bytesOfVariables(t, taken), int64(2*round))

		s.start(crashed)
		time.Sleep(20 * time.Second)
		require.Empty(t, s.unpaid(0))
		require.Empty(t, s.unpaid(orders))
	})

	_, err := cluster.RestoreBackup(backup, filepath.Join(root, "restored", "0"))
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		s := startSite(t, 1, 0, filepath.Join(root, "restored"))
		require.Empty(t, s.unpaid(orders))

		s.pay(2 * orders)
		require.Empty(t, s.unpaid(2*orders))
	})
}

func heap() int64 {
	runtime.GC()
	runtime.GC() // the first only moves what pools hold

	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)

	return int64(stats.HeapAlloc)
}
