package silo_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// All silos that a store knew have been replaced while it was away.
func TestARemovedStoreIsToldSoByStrangers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		volume, home := t.TempDir(), t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(volume, "silo"), 0o700))
		require.NoError(t, os.Symlink(filepath.Join(volume, "silo"), filepath.Join(home, "data")))
		common := silo.Config{Network: silo.NewNetwork(), Forget: 3 * time.Second, Logger: slog.New(slog.DiscardHandler)}
		away := common
		away.Advertise, away.DataDir = "c:1", filepath.Join(home, "data")
		old := startAll(t, []string{"a:1", "b:1", "c:1"}, func(i int) silo.Config { return []silo.Config{common, common, away}[i] })
		stopAll(t, old[2:])
		var now []*silo.Silo
		for _, addr := range []string{"d:1", "e:1", "f:1"} {
			c := common
			c.Advertise = addr
			c.Join = "a:1"
			s, err := silo.Start(within(t, time.Minute), c)
			require.NoError(t, err)
			now = append(now, s)
		}
		defer stopAll(t, now)
		time.Sleep(10 * time.Second)
		stopAll(t, old[:2])

		away.Join = "d:1"
		_, err := silo.Start(within(t, time.Minute), away)
		removed := new(*consensus.StoreRemoved)
		require.ErrorAs(t, err, removed)

		away.Rejoin = true
		s, err := silo.Start(within(t, time.Minute), away)
		require.NoError(t, err)
		stopAll(t, []*silo.Silo{s})
		require.FileExists(t, filepath.Join(volume, "silo.removed-"+(*removed).StoreID, "store.json"))
		require.FileExists(t, filepath.Join(volume, "silo", "store.json"), "the new directory is on the same volume")
	})
}

// Either the silo or the leader may win. The times are around that of the removal.
func TestAStoreThatIsForgottenAsItStartsIsToldSo(t *testing.T) {
	t.Parallel()
	const forget = 4 * time.Second
	for away := forget - 50*time.Millisecond; away <= forget+50*time.Millisecond; away += 25 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t, 3, silo.Config{Forget: forget})
			f.start(3)
			time.Sleep(2 * time.Second)
			f.kill(3)
			time.Sleep(away)
			began := time.Now()
			s, err := silo.Start(within(t, time.Minute), f.configOf(3))
			t.Logf("away for %v, the start takes %v: %.60v", away, time.Since(began), err)

			if err != nil {
				require.ErrorIs(t, err, consensus.ErrRemoved)
				return
			}

			f.up[3] = s
		})
	}
}

// Each answer takes so long that the silo's first lease expires before it arrives.
func TestAStartOutlastsANetworkThatIsTooSlowForALease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{Lease: 1500 * time.Millisecond})
		removals := &removalCount{}
		f.kill(2)
		time.Sleep(5 * time.Second)
		f.config.Logger = slog.New(slog.NewTextHandler(removals, nil))

		f.config.Network.Delay(func(_, to string) time.Duration {
			if to == fleetAddr(2) && removals.Load() < 3 {
				return 730 * time.Millisecond // a little more, and it could not replay its logs
			}
			return 0
		})

		s, err := silo.Start(within(t, 2*time.Minute), f.configOf(2))
		require.NoError(t, err)
		f.up[2] = s
		require.EqualValues(t, 3, removals.Load())

		time.Sleep(time.Second) // until the last slow message has arrived
	})
}

// removalCount counts how often a silo logs that it was removed.
type removalCount struct{ atomic.Int64 }

func (n *removalCount) Write(line []byte) (int, error) {
	n.Add(int64(strings.Count(string(line), "this silo was unreachable")))
	return len(line), nil
}

// lineCount counts the lines of a log.
type lineCount struct{ atomic.Int64 }

func (n *lineCount) Write(line []byte) (int, error) {
	n.Add(1)
	return len(line), nil
}

// The leaders go on calling the old store, at the address of the new one, until it is removed.
func TestASiloThatWasReplacedFillsNoLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{Rejoin: true})
		lines := &lineCount{}
		f.config.Logger = slog.New(slog.NewTextHandler(lines, nil))
		f.kill(0, 1, 2)
		f.start(0, 1, 2)
		time.Sleep(10 * time.Second) // until all three vote again
		f.kill(2)
		f.memory[2], f.config.Join = nil, fleetAddr(0)
		time.Sleep(10 * time.Second)
		f.start(2)
		time.Sleep(70 * time.Second)
		require.Positive(t, lines.Swap(0))

		time.Sleep(time.Minute)
		require.LessOrEqual(t, lines.Load(), int64(3))
		require.Contains(t, strings.Join(f.report().Problems, "\n"), "silo silo-2:1 is dead: another silo is there")
	})
}

// A silo whose directory was set aside would serve an empty cluster. So would one that was stopped as it joined.
func TestASiloThatHasHadAClusterFoundsNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		removed := filepath.Join(t.TempDir(), "silo")
		joining := t.TempDir()
		require.NoError(t, os.Mkdir(removed+".removed-1", 0o700))
		store, err := consensus.OpenStore(joining)
		require.NoError(t, err)
		require.NoError(t, store.Recall("7f3a", 0))
		require.NoError(t, store.Close())

		link := filepath.Join(t.TempDir(), "link") // it leads nowhere, as after a crash just after the renaming
		require.NoError(t, os.Symlink(removed, link))

		for _, dir := range []string{link, removed, joining} {
			_, err := silo.Start(within(t, 5*time.Second), silo.Config{
				Network: silo.NewNetwork(),
				DataDir: dir,
				Expect:  1,
				Rejoin:  true,
				Logger:  slog.New(slog.DiscardHandler),
			})
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err, "yields no silo but this one")
		}
	})
}
