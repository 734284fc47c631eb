package silo_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
	"github.com/martinelli-go/martinelli/txn"
)

// fleet is a cluster in memory with several ledgers.
type fleet struct {
	t        *testing.T
	config   silo.Config
	memory   map[int]*silo.Memory
	up       map[int]*silo.Silo
	operator *cluster.Operator
	zones    []string           // by silo
	disks    map[int]*silo.Disk // of the silos that have one
}

func fleetAddr(i int) string { return fmt.Sprintf("silo-%d:1", i) }

func newFleet(t *testing.T, silos int, config silo.Config, zones ...string) *fleet {
	f := &fleet{t: t, config: config, zones: zones, memory: map[int]*silo.Memory{}, up: map[int]*silo.Silo{}}
	var addrs []string
	var all []int
	for i := range silos {
		addrs = append(addrs, fleetAddr(i))
		all = append(all, i)
	}

	f.config.Network, f.config.Join, f.config.Logger = silo.NewNetwork(), strings.Join(addrs, ","), slog.New(slog.DiscardHandler)
	if f.config.Grains == nil {
		f.config.Grains = purse.Grains()
	}

	t.Cleanup(func() {
		for i := range f.up {
			f.kill(i)
		}
	})

	f.start(all...)
	var err error
	f.operator, err = cluster.Operate(t.Context(), f.clientConfig("operator:1"), "")
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, f.operator.Close()) })

	return f
}

func (f *fleet) clientConfig(at string) cluster.Config {
	return cluster.Config{Silos: f.config.Join, Listen: at, Grains: f.config.Grains, Network: f.config.Network.Messages, Logger: f.config.Logger}
}

func (f *fleet) configOf(i int) silo.Config {
	if f.memory[i] == nil {
		f.memory[i] = silo.NewMemory()
	}

	c := f.config
	c.Advertise = fleetAddr(i)
	c.Memory = f.memory[i]
	if disk := f.disks[i]; disk != nil {
		c.DataDir = "data"
		c.Disk = disk
		c.Memory = nil
	}

	if i < len(f.zones) {
		c.Zone = f.zones[i]
	}

	return c
}

func (f *fleet) start(which ...int) {
	f.t.Helper()
	silos := make([]*silo.Silo, len(which))
	errs := make([]error, len(which))
	var starts sync.WaitGroup
	for n, i := range which {
		c := f.configOf(i)
		starts.Go(func() { silos[n], errs[n] = silo.Start(within(f.t, time.Minute), c) })
	}

	starts.Wait()
	require.NoError(f.t, errors.Join(errs...))

	for n, i := range which {
		f.up[i] = silos[n]
	}
}

func (f *fleet) kill(which ...int) {
	dead, cancel := context.WithCancel(context.Background())
	cancel()

	for _, i := range which {
		f.config.Network.Kill(fleetAddr(i))
	}

	for _, i := range which {
		_ = f.up[i].Stop(dead) // its messages reach no other silo
		delete(f.up, i)
	}
}

func (f *fleet) report() *cluster.Report {
	f.t.Helper()
	r, err := f.operator.Inspect(f.t.Context(), cluster.Inspection{})
	require.NoError(f.t, err)
	return r
}

// placed waits until each ledger has the replicas and the leader that are wanted among the silos that are up.
func (f *fleet) placed() *cluster.Report {
	f.t.Helper()
	for tries := 0; ; tries++ {
		r := f.report()
		var ids []view.SiloID
		addrs := map[view.SiloID]string{}
		for _, s := range r.Silos {
			if s.State == "active" && s.Silent == "" {
				ids = append(ids, s.ID)
				addrs[s.ID] = s.Addr
			}
		}

		var want, got []string
		for i, replicas := range (view.Ledgers{Count: f.config.Ledgers, Replicas: max(f.config.LedgerReplicas, 3)}).Place(ids) {
			var has []view.SiloID
			for _, m := range r.Ledgers[i].Replicas {
				has = append(has, m.ID)
				if !m.Voter || !m.Current {
					has = append(has, "not ready")
				}
			}

			want = append(want, fmt.Sprint(addrs[replicas[0]], slices.Sorted(slices.Values(replicas))))
			got = append(got, fmt.Sprint(r.Ledgers[i].Leader, slices.Sorted(slices.Values(has))))
		}

		if len(ids) == len(f.up) && slices.Equal(want, got) || tries == 120 {
			require.Equal(f.t, want, got)
			return r
		}

		time.Sleep(250 * time.Millisecond)
	}
}

func (f *fleet) requireNoVote(i int) {
	f.t.Helper()
	for _, l := range f.report().Ledgers {
		votes := slices.ContainsFunc(l.Replicas, func(m cluster.LedgerReplica) bool { return m.Voter && m.Addr == fleetAddr(i) })
		require.False(f.t, votes, "silo %d has not handed ledger %d over", i, l.Number)
	}
}

const fleetPurses, fleetCapital = 12, 100

func fill(t *testing.T, c grains.Caller) {
	t.Helper()
	for i := range int64(fleetPurses) {
		require.NoError(t, purse.GetPurse(c, i).Change(t.Context(), fleetCapital))
	}
}

// pay has purses pay each other until the function is called that it returns. That checks that no money was made or lost.
func pay(t *testing.T, c grains.Caller) (audit func()) {
	stop := make(chan struct{})
	done := make(chan struct{})
	paid := 0
	go func() {
		defer close(done)

		for n := int64(0); ; n++ {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second) // a cut loses calls, and their turns hold up a Stop
			if purse.GetPurse(c, n%fleetPurses).Pay(ctx, (n+1+n/fleetPurses%5)%fleetPurses, 1+n%3) == nil {
				paid++
			}

			cancel()
			select {
			case <-stop:
				return
			case <-t.Context().Done():
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()

	return func() {
		t.Helper()
		close(stop)
		<-done
		require.Positive(t, paid)
		requireCapital(t, c)
	}
}

func requireCapital(t *testing.T, c grains.Caller) {
	t.Helper()

	sum, err := txn.AtomicValue(t.Context(), c, func(ctx context.Context) (sum int64, err error) {
		for i := range int64(fleetPurses) {
			holds, err := purse.GetPurse(c, i).Holds(ctx)
			if err != nil {
				return 0, err
			}
			sum += holds
		}

		return sum, nil
	})
	require.NoError(t, err)
	require.EqualValues(t, fleetPurses*fleetCapital, sum)
}

// Silos join, die, come back and stop while a client pays. In the end none of the initial members is left, so all state has
// moved.
func TestReplicasOfLedgersFollowTheSilos(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{Ledgers: 3})
		client, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
		require.NoError(t, err)
		defer client.Close()

		fill(t, client)
		for _, l := range f.placed().Ledgers {
			require.Positive(t, l.Applied, "ledger %d has committed nothing", l.Number)
		}

		audit := pay(t, client)
		f.start(3, 4)
		f.placed()
		f.kill(0)
		f.placed()
		f.start(0, 5)
		require.Empty(t, f.placed().Problems)

		require.NoError(t, f.up[1].Stop(t.Context()))
		delete(f.up, 1)
		f.requireNoVote(1)
		require.NoError(t, f.operator.Drain(t.Context(), fleetAddr(2), nil))
		f.requireNoVote(2)
		f.kill(2)
		require.NoError(t, f.operator.Remove(t.Context(), fleetAddr(2), false, nil))
		require.NoError(t, f.up[0].Stop(t.Context()))

		delete(f.up, 0)
		audit()
		f.kill(3, 4, 5)
		f.start(3, 4, 5)
		requireCapital(t, f.up[3])
		_, figures := ask(f.up[3].Handler(), "GET", "/metrics")
		require.Contains(t, figures, "martinelli_ledgers 3\n")
		require.Contains(t, figures, `martinelli_log_leader_known{log="ledger-3"} 1`)
		require.Equal(t, 9, strings.Count(figures, "martinelli_ledger_replica_votes{"))
	})
}

// A machine that loses power closes no connection. Transactions of grains on other silos continue after the election, and do not
// wait until the silo is removed.
func TestBlocksLeaveALeaderThatStandsStill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{Ledgers: 3, Lease: 10 * time.Second})
		client, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
		require.NoError(t, err)
		defer client.Close()

		r := f.placed()
		ledger := r.Ledgers[slices.IndexFunc(r.Ledgers, func(l cluster.LedgerReport) bool { return l.Leader != r.Leader })]
		var purses []purse.Purse
		for key := range int64(60) {
			id := wire.NewID("purse.Purse", fmt.Sprint(key))
			if at, _ := client.View().Owner(id); at.Addr != ledger.Leader && (view.Ledgers{Count: 3}).Of(id) == ledger.Number {
				purses = append(purses, purse.GetPurse(client, key))
			}
		}

		require.NotEmpty(t, purses)
		change := func() {
			for _, p := range purses {
				require.NoError(t, p.Change(within(t, 100*time.Millisecond), 1))
			}
		}

		change()
		f.config.Network.Pause(ledger.Leader)
		defer f.config.Network.Resume(ledger.Leader)

		time.Sleep(4 * time.Second)
		change()
	})
}

// No log reaches the only silo that could take some of its replicas.
func TestASiloThatIsNotReplacedStopsInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 4, silo.Config{Ledgers: 4, Lease: 30 * time.Second})
		r := f.placed()
		others := slices.DeleteFunc([]int{0, 1, 2, 3}, func(i int) bool { return fleetAddr(i) == r.Leader || fleetAddr(i) == r.LedgerLeader })
		for _, i := range []int{0, 1, 2, 3} {
			if i != others[0] {
				f.config.Network.Cut(fleetAddr(others[0]), fleetAddr(i))
				f.config.Network.Messages.Heal(fleetAddr(others[0]), fleetAddr(i))
			}
		}

		ctx := within(t, 10*time.Second)
		began := time.Now()
		err := f.up[others[1]].Stop(ctx)
		require.NoError(t, err, "after %v", time.Since(began))
		delete(f.up, others[1])
		require.NoError(t, ctx.Err())
		require.GreaterOrEqual(t, time.Since(began), 9*time.Second, "it has waited as long as it could")
	})
}

// Two replicas of a ledger are down, and a majority of the silos is up. Neither time nor an administrator may take them away.
func TestStoresThatALedgerNeedsAreNotRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 5, silo.Config{Ledgers: 2, Forget: 5 * time.Second})
		fill(t, f.up[0])
		var down []int
		for i := range 5 {
			if r := f.placed().Ledgers[0].Replicas; r[0].Addr == fleetAddr(i) || r[1].Addr == fleetAddr(i) {
				down = append(down, i)
			}
		}

		f.kill(down...)
		time.Sleep(12 * time.Second)
		require.Contains(t, strings.Join(f.report().Problems, "\n"), "ledger 1 has no leader")
		require.ErrorContains(t, f.operator.Remove(t.Context(), fleetAddr(down[0]), true, nil), "ledger 1 has no leader")

		f.start(down...)
		f.placed()
		requireCapital(t, f.up[0])

		f.kill(down[0])
		f.placed()
		time.Sleep(8 * time.Second)
		_, err := silo.Start(within(t, time.Minute), f.configOf(down[0]))
		require.ErrorIs(t, err, consensus.ErrRemoved, "a store that no ledger needs is forgotten")
	})
}

func TestSilosWithOtherLedgersAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		refused := func(c silo.Config, ledgers, replicas int, field, want string) {
			t.Helper()

			c.Ledgers = ledgers
			c.LedgerReplicas = replicas
			_, err := silo.Start(within(t, 10*time.Second), c)
			var wrong *silo.ConfigError
			require.ErrorAs(t, err, &wrong)
			require.Equal(t, field, wrong.Field)
			require.Contains(t, wrong.Reason, want)
		}

		refused(silo.Config{}, 65, 0, "Ledgers", "from 2 to 64")
		refused(silo.Config{}, 2, 4, "LedgerReplicas", "3 or 5")
		refused(silo.Config{}, 0, 3, "LedgerReplicas", "set Ledgers")

		several := newFleet(t, 1, silo.Config{Ledgers: 2})
		one := newFleet(t, 1, silo.Config{})
		refused(several.configOf(1), 0, 0, "Ledgers", "asks for one ledger, and the silo at silo-0:1 has 2 ledgers of 3 replicas")
		refused(several.configOf(1), 2, 5, "Ledgers", "asks for 2 ledgers of 5 replicas")
		several.start(1) // it has promised nothing
		refused(one.configOf(1), 2, 0, "Ledgers", "has one ledger")
		one.kill(0)
		refused(one.configOf(0), 2, 0, "Ledgers", "was bootstrapped with one ledger")
		several.kill(1)
		refused(several.configOf(1), 3, 0, "Ledgers", "was bootstrapped with 2 ledgers")

		errs := make([]error, 2)
		network := silo.NewNetwork()
		var starts sync.WaitGroup
		for i := range errs {
			starts.Go(func() {
				_, errs[i] = silo.Start(within(t, 3*time.Second), silo.Config{
					Ledgers: 2 + i, Network: network, Advertise: fleetAddr(i), Join: fleetAddr(0) + "," + fleetAddr(1), Logger: one.config.Logger,
				})
			})
		}

		starts.Wait()
		require.NotContains(t, errs, nil, "bootstrap silos that disagree")
		require.ErrorAs(t, errors.Join(errs...), new(*silo.ConfigError))
	})
}

func TestALostLedgerIsNoticed(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"ledger-1", filepath.Join("ledger-2", "raft")} {
		c := silo.Config{Grains: purse.Grains(), Ledgers: 2, DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), Lease: 10 * time.Second}
		s, err := silo.Start(within(t, time.Minute), c)
		require.NoError(t, err)
		require.NoError(t, s.Stop(t.Context()))
		require.NoError(t, os.RemoveAll(filepath.Join(c.DataDir, lost)))
		_, err = silo.Start(within(t, time.Minute), c)
		require.ErrorAs(t, err, new(*consensus.Damaged), lost)
	}
}

// Backups are taken while purses in different ledgers pay each other and change variables. Each is restored with another number
// of ledgers. In each all coins are there, and the variables agree with the purses.
func TestABackupOfSeveralLedgersIsAConsistentCut(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	ctx := within(t, 3*time.Minute)
	f := newFleet(t, 4, silo.Config{Grains: theatre.Grains(), Ledgers: 4, Lease: 10 * time.Second})
	require.NoError(t, theatre.Found(ctx, f.up[0]))
	load := theatre.NewLoad(f.up[1], "a")
	restores := []int{4, 1, 2}
	for _, ledgers := range restores {
		calls := load.Calls.Load()
		require.Eventually(t, func() bool { return load.Calls.Load() > calls+50 }, time.Minute, 5*time.Millisecond)
		_, err := f.operator.Backup(ctx, filepath.Join(root, fmt.Sprint(ledgers)), cluster.BackupOptions{})
		require.NoError(t, err)
	}

	require.Empty(t, load.Stop())
	f.kill(0, 1, 2, 3)

	for _, ledgers := range restores {
		c := silo.Config{
			Grains:  theatre.Grains(),
			Ledgers: ledgers,
			DataDir: filepath.Join(root, fmt.Sprint("data", ledgers)),
			Logger:  f.config.Logger,
			Lease:   10 * time.Second,
		}

		_, err := cluster.RestoreBackup(filepath.Join(root, fmt.Sprint(ledgers)), c.DataDir)
		require.NoError(t, err)
		if ledgers == 2 {
			bare := c
			bare.Grains = theatre.Shared()
			s, err := silo.Start(ctx, bare) // it divides states that it does not declare
			require.NoError(t, err)
			require.NoError(t, s.Stop(ctx))
		}

		s, err := silo.Start(ctx, c)
		require.NoError(t, err)
		require.NoError(t, errors.Join(theatre.Audit(ctx, s), s.Stop(ctx)), "%d ledgers", ledgers)
	}
}

// A backup is refused if it could lack what a ledger holds: an older siloctl names no leaders, and another leader may have
// committed while the held one was cut off.
func TestABackupThatMayLackALedgerIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{Ledgers: 2})
		leader := f.placed().Ledgers[0].Leader
		node, err := actor.Start(actor.Config{Addr: "tool:1", Network: f.config.Network.Messages, Logger: f.config.Logger})
		require.NoError(t, err)
		defer func() { require.NoError(t, node.Stop(t.Context())) }()

		step := func(r link.BackupRequest) *link.BackupReply {
			b, err := node.Request(t.Context(), leader, link.ServiceBackup, r.Append(nil))
			require.NoError(t, err)
			reply, err := link.DecodeBackupReply(b)
			require.NoError(t, err)
			return reply
		}

		held := step(link.BackupRequest{Op: link.BackupHold, Backup: 1})
		require.Contains(t, held.Leads, 1)
		require.Contains(t, step(link.BackupRequest{Op: link.BackupCapture, Backup: 1, Position: held.Position}).Detail, "a siloctl of the silos' build")

		for i := range 3 {
			f.config.Network.Cut(leader, fleetAddr(i))
		}

		time.Sleep(1500 * time.Millisecond)
		require.Contains(t, step(link.BackupRequest{Op: link.BackupGoOn, Backup: 1}).Detail, "has changed its leader")
	})
}
