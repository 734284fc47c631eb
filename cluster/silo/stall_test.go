package silo_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// stallCluster is a cluster whose disks can stall. Time is real, so the limit is short.
type stallCluster struct {
	t     *testing.T
	ctx   context.Context
	net   *silo.Network
	disk  *silo.Disk
	limit time.Duration
	addrs []string
	silos []*silo.Silo
}

func newStallCluster(t *testing.T, limit time.Duration, addrs ...string) *stallCluster {
	c := &stallCluster{t, within(t, 90*time.Second), silo.NewNetwork(), silo.NewDisk(), limit, addrs, make([]*silo.Silo, len(addrs))}
	var starts sync.WaitGroup
	for i := range addrs {
		starts.Go(func() { assert.NoError(t, c.start(i)) })
	}

	starts.Wait()
	require.False(t, t.Failed())
	return c
}

func (c *stallCluster) dir(i int) string { return fmt.Sprint("/silo-", i) }

func (c *stallCluster) start(i int) error {
	s, err := silo.Start(c.ctx, silo.Config{
		Grains: bank.Grains(), Network: c.net, Advertise: c.addrs[i], Join: strings.Join(c.addrs, ","),
		Disk: c.disk, DataDir: c.dir(i), DiskTimeout: c.limit, Logger: slog.New(slog.DiscardHandler),
	})
	if err == nil {
		c.silos[i] = s
		c.t.Cleanup(func() { _ = s.Stop(c.t.Context()) }) // which has ended, so nothing is handed over
	}

	return err
}

// restart starts a silo when the incarnation before it has let go of the directory.
func (c *stallCluster) restart(i int) {
	var err error
	require.Eventually(c.t, func() bool {
		err = c.start(i)
		return !errors.As(err, new(*consensus.InUse))
	}, 60*time.Second, 20*time.Millisecond)

	require.NoError(c.t, err)
}

func (c *stallCluster) stall(path string, ops disk.Ops) (resume func()) {
	resume = c.disk.Stall(path, ops)
	c.t.Cleanup(resume)
	return resume
}

func (c *stallCluster) inspect(t require.TestingT) *cluster.Report {
	report, err := cluster.Inspect(c.ctx, cluster.Config{
		Silos:   strings.Join(c.addrs, ","),
		Network: c.net.Messages,
		Logger:  slog.New(slog.DiscardHandler),
	}, cluster.Inspection{})
	require.NoError(t, err)

	return report
}

// fails waits until a silo says that its disk has stalled.
func (c *stallCluster) fails(i int, path string) {
	select {
	case err := <-c.silos[i].Failed():
		failed, _ := errors.AsType[*consensus.DiskFailed](err)
		require.NotNil(c.t, failed, "%v", err)
		require.Equal(c.t, c.dir(i), failed.Dir)
		require.ErrorAs(c.t, err, new(*disk.Stalled))
	case <-c.ctx.Done():
		require.Fail(c.t, "the silo has not noticed")
	}

	says(c.t, c.silos[i].Handler(), "/healthz", 503, path)
}

func accountOf(n int) bank.AccountID { return bank.AccountID(fmt.Sprint("account-", n)) }

// allSave waits until each of twelve grains has saved, and adds up what was acknowledged.
func (c *stallCluster) allSave(at *silo.Silo, saved *[12]int64) {
	for n := range saved {
		require.Eventually(c.t, func() bool {
			_, err := bank.GetAccount(at, accountOf(n)).Deposit(within(c.t, 2*time.Second), 1)
			return err == nil
		}, 40*time.Second, 10*time.Millisecond, "%s does not save", accountOf(n))
		saved[n]++
	}
}

func (c *stallCluster) hasAll(at *silo.Silo, saved *[12]int64) {
	for n, want := range saved {
		require.EventuallyWithT(c.t, func(t *assert.CollectT) {
			balance, err := bank.GetAccount(at, accountOf(n)).Balance(c.ctx)
			require.NoError(t, err)
			require.GreaterOrEqual(t, balance, want)
		}, 30*time.Second, 10*time.Millisecond)
	}
}

// Whichever store of whichever silo stalls, the others go on, and say why it has ended. It comes back with its directory.
func TestOneStalledDiskOfThreeStopsNothing(t *testing.T) {
	t.Parallel()

	leads := func(s cluster.SiloReport) bool { return s.Leads }
	decides := func(s cluster.SiloReport) bool { return s.LeadsLedger }
	follows := func(s cluster.SiloReport) bool { return !s.Leads && !s.LeadsLedger }
	for name, sick := range map[string]struct {
		is    func(cluster.SiloReport) bool
		below string
		ops   disk.Ops
	}{
		"the log of the membership's leader": {leads, "/views", disk.Syncs},
		"the log of the ledger's leader":     {decides, "/log", disk.Writes},
		"the variables of a follower":        {follows, "/variables", disk.Syncs},
		"all of a follower":                  {follows, "", disk.Everything},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := newStallCluster(t, 2*time.Second, "a:1", "b:1", "c:1")
			var saved [12]int64
			c.allSave(c.silos[0], &saved)
			i := -1
			require.EventuallyWithT(t, func(t *assert.CollectT) {
				report := c.inspect(t)
				require.Empty(t, report.Problems)
				i = slices.IndexFunc(report.Silos, sick.is)
				require.GreaterOrEqual(t, i, 0)
			}, 30*time.Second, 20*time.Millisecond)

			other, path := c.silos[(i+1)%3], c.dir(i)+sick.below
			resume := c.stall(path, sick.ops)
			var waiting sync.WaitGroup // they have no deadline, and end with the silo all the same
			waiting.Go(func() { _ = bank.Journal.At(c.silos[i], "alice").Add(context.Background(), "a note") })
			waiting.Go(func() { _, _ = bank.GetAccount(c.silos[i], "alice").Deposit(context.Background(), 1) })
			c.fails(i, path)
			c.allSave(other, &saved) // before anybody has stopped the silo
			waiting.Wait()
			warnings := strings.Join(c.inspect(t).Warnings, "\n")
			require.Contains(t, warnings, "silo "+c.addrs[i]+" has ended because its disk stalled")

			require.ErrorAs(t, c.silos[i].Stop(context.Background()), new(*disk.Stalled))
			if sick.ops != disk.Everything {
				require.ErrorAs(t, c.start(i), new(*consensus.InUse), "a write is still under way")
			}

			resume()
			c.restart(i)
			c.hasAll(c.silos[i], &saved)
			require.EventuallyWithT(t, func(t *assert.CollectT) { require.Empty(t, c.inspect(t).Troubles) }, 30*time.Second, 20*time.Millisecond)
		})
	}
}

// The disk stalls while the only silo serves, stops or starts. The silo waits in no case, and has all that it has acknowledged.
func TestTheOnlySiloLosesNothingToAStalledDisk(t *testing.T) {
	t.Parallel()
	c := newStallCluster(t, time.Second, "a:1")
	var saved [12]int64
	c.allSave(c.silos[0], &saved)
	require.NoError(t, bank.Journal.At(c.silos[0], "alice").Add(c.ctx, "before"))

	resume := c.stall(c.dir(0), disk.Syncs)
	require.Error(t, bank.Journal.At(c.silos[0], "alice").Add(c.ctx, "never acknowledged"))
	c.fails(0, c.dir(0))
	require.ErrorAs(t, c.silos[0].Stop(context.Background()), new(*disk.Stalled))
	after := c.disk.CutPower(0, 1) // somebody resets the machine
	resume()
	c.disk = after
	require.NoError(t, c.start(0))
	c.allSave(c.silos[0], &saved)

	resume = c.stall(c.dir(0), disk.Syncs)
	require.ErrorAs(t, c.silos[0].Stop(context.Background()), new(*disk.Stalled))
	resume()

	resume = c.stall(c.dir(0), disk.Everything)
	require.ErrorAs(t, c.start(0), new(*consensus.DiskFailed))
	resume()

	c.restart(0)
	c.hasAll(c.silos[0], &saved)
	has, err := bank.Journal.At(c.silos[0], "alice").Contains(c.ctx, "before")
	require.NoError(t, err)
	require.True(t, has)
}

// A slow disk that responds before the timeout causes a health warning meanwhile, but does not stop the silo.
func TestADiskThatHesitatesIsATrouble(t *testing.T) {
	t.Parallel()

	c := newStallCluster(t, 30*time.Second, "a:1")
	resume := c.stall(c.dir(0), disk.Syncs)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		require.Contains(t, strings.Join(c.inspect(t).Warnings, "\n"), "silo disk: the disk of the data directory does not answer")
	}, 25*time.Second, 200*time.Millisecond)

	_, metrics := ask(c.silos[0].Handler(), "GET", "/metrics")
	require.Regexp(t, `(?m)^martinelli_disk_wait_seconds [1-9]`, metrics)
	resume()
	c.allSave(c.silos[0], new([12]int64))
	says(t, c.silos[0].Handler(), "/healthz", 200, "ok")
}
