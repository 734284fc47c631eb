package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// bench disk measures how memory, restarts, backups and purchases change when silos store far more states than fit in memory.
//
// Three silo processes have the default cache, and GOMEMLIMIT at three quarters of diskCap. Transactions give them wallets of 200
// bytes that do not compress, without activating grains. A client starts a saga for every tenth, which sleeps for a month.
//
// At 10⁵, 10⁶ and 10⁷ wallets each silo is stopped and started in
// turn, and the median start counts. Then a backup is taken and exported, and a fourth silo joins and is removed.
//
// At the largest size 256 clients buy, in interleaved turns: with 1,000 wallets, with all, and with 1,000 at silos of the last
// release, which hold no others. Then all wallets take turns with as many in PostgreSQL, which gets statements as in txn-peers.
// A ratio is the median of the rounds' ratios. The system's cache holds the files.
const (
	diskWallets    = 10_000_000
	diskStateBytes = 200
	diskCap        = 768e6 / (1 << 20) // MiB
	diskClients    = 256
	diskRounds     = 5
	diskTurn       = 2 * time.Second
)

var diskBenchmark = report.Benchmark{
	Name: "bench disk", Results: "disk.json",
	About: "Measures three silos with ten million states and a million sleeping sagas; 40 minutes, 20 GB of disk.",
	Parts: func(r *report.Run) []report.Part { return []report.Part{{Measure: newBench(r).disk}} },
}

// grown is a store that gets more and more wallets.
type grown struct {
	*store
	wallets int
	runs    int     // of a saga
	peak    float64 // MiB that any silo has had resident
}

// chores has the seconds that an administrator's tasks take at one size.
type chores struct{ restart, backup, export, join float64 }

func (b *bench) disk(ctx context.Context) error {
	most := report.Plan(b.Run, diskWallets, diskWallets/50)
	if err := errors.Join(b.buildRelease(ctx), os.Setenv("GOMEMLIMIT", "576000000")); err != nil {
		return err
	}

	open, err := openStore(ctx, b.Results)
	if err != nil {
		return err
	}
	defer open.discard()

	g := &grown{store: open, wallets: wallets}
	s := &report.Section{
		Title:   "three silos with many states; times in seconds",
		Columns: report.Row{"states", "sleeping sagas", "restart", "backup", "export", "join", "most resident so far, MiB"},
	}

	b.Sections = append(b.Sections, s)
	var all []chores
	for _, size := range []int{most / 100, most / 10, most} {
		for g.wallets < size {
			to := min(size, g.wallets+most/10)
			if _, err := g.write(ctx, g.wallets, to, nil); err != nil {
				return fmt.Errorf("storing wallets: %w", err)
			}

			g.wallets = to
			if err := g.startRuns(ctx, g.wallets/10); err != nil {
				return fmt.Errorf("starting sagas: %w", err)
			}

			b.Say("%d wallets, %d sleeping sagas", g.wallets, g.runs)
		}

		c, err := g.chores(ctx)
		if err != nil {
			return fmt.Errorf("with %d wallets: %w", size, err)
		}

		all = append(all, c)
		s.Rows = append(s.Rows, report.Row{
			size, g.runs, report.Number(c.restart), report.Number(c.backup), report.Number(c.export), report.Number(c.join), report.Number(g.peak),
		})
		b.Say("restart %.2f s, backup %.1f s, export %.1f s, join %.1f s, most resident %.0f MiB", c.restart, c.backup, c.export, c.join, g.peak)

		if size == most/10 {
			if err := g.deletions(ctx, &b.Report); err != nil {
				return fmt.Errorf("deleting wallets: %w", err)
			}
		}
	}

	b.AtMost("restart: 100 times the states", all[2].restart/all[0].restart, 2)
	b.AtMost("backup: 10 times the states", all[2].backup/all[1].backup, 13)
	b.AtMost("export: 10 times the states", all[2].export/all[1].export, 13)
	b.AtMost("join: 10 times the states", all[2].join/all[1].join, 13)
	err = b.coldPurchases(ctx, g)
	if err == nil {
		err = b.besidePostgres(ctx, g)
	}

	g.notePeak(g.Silos...)
	b.AtMost("most resident memory of a silo ÷ 768 MB", g.peak/diskCap, 1)
	return err
}

func (g *grown) notePeak(silos ...*child.Process) {
	for _, s := range silos {
		_, most := s.Memory()
		g.peak = max(g.peak, most)
	}
}

// write creates the wallets from to to-1, in transactions of 500, and returns the version that each transaction has written. If
// deleted has those versions, write deletes the wallets instead. It puts reads and writes directly into the transaction, so no
// grain is activated.
func (g *grown) write(ctx context.Context, from, to int, deleted []commit.Attempt) ([]commit.Attempt, error) {
	const perTxn, paddingField = 500, 15
	versions := make([]commit.Attempt, (to-from+perTxn-1)/perTxn)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(4)

	for i := range versions {
		first := from + i*perTxn
		group.Go(func() error {
			var seed [32]byte
			copy(seed[:], strconv.Itoa(first))
			random := rand.NewChaCha8(seed)
			r := commit.Record{Revision: 1}
			for n := first; n < min(first+perTxn, to); n++ {
				key := commit.StateKey{Grain: wire.NewID("shop.Wallet", strconv.Itoa(n)), State: 1}
				if deleted != nil {
					r.Reads, r.Writes = append(r.Reads, commit.Read{Key: key, Version: deleted[i]}), append(r.Writes, commit.Write{Key: key, Delete: true})
					continue
				}

				purse := wire.AppendInt(nil, 1, int64(deposit))
				padding := make([]byte, diskStateBytes-len(purse)-3) // tag and length
				_, _ = random.Read(padding)
				r.Reads, r.Writes = append(r.Reads, commit.Read{Key: key}), append(r.Writes,
					commit.Write{Key: key, Value: wire.AppendString(purse, paddingField, string(padding))})
			}

			r.Participant = commit.Participant{Node: g.Addr(0), Grain: r.Reads[0].Key.Grain, Activation: 1}
			return txn.Atomic(ctx, g.client, func(ctx context.Context) error {
				branch := link.BranchOf(wire.BlockOf(ctx))
				branch.Merge(r)
				versions[i] = branch.Holder.Attempt
				return nil
			})
		})
	}

	return versions, group.Wait()
}

func seconds(f func() error) (float64, error) {
	began := time.Now()
	err := f()
	return time.Since(began).Seconds(), err
}

// chores times a restart of each silo, a backup, an export of that backup, and the join of a fourth silo.
func (g *grown) chores(ctx context.Context) (c chores, _ error) {
	var starts []float64
	for i, s := range g.Silos {
		g.notePeak(s)
		if err := s.Stop(); err != nil {
			return c, err
		}

		took, err := seconds(func() error { return g.Restart(ctx, i) })
		if err != nil {
			return c, err
		}

		starts = append(starts, took)
	}

	c.restart = stats.Median(starts)
	operator, err := cluster.Operate(ctx, cluster.Config{Silos: g.Join, Logger: rig.Quiet}, "")
	if err != nil {
		return c, err
	}
	defer operator.Close()

	backup := filepath.Join(g.Dir, "backup")
	defer os.RemoveAll(backup)

	c.backup, err = seconds(func() error {
		_, err := operator.Backup(ctx, backup, cluster.BackupOptions{})
		return err
	})
	if err != nil {
		return c, err
	}

	c.export, err = seconds(func() error { return g.export(backup) })
	if err != nil {
		return c, err
	}

	c.join, err = g.join(ctx, operator)
	return c, err
}

// export turns each wallet of a backup into JSON.
func (g *grown) export(dir string) error {
	data, err := cluster.OpenBackup(dir)
	if err != nil {
		return err
	}

	found := 0
	for _, err := range data.Records("shop.Wallet") {
		found++
		if err != nil {
			return err
		}
	}

	if found != g.wallets {
		return fmt.Errorf("the backup has %d wallets", found)
	}

	return nil
}

func (g *grown) join(ctx context.Context, operator *cluster.Operator) (float64, error) {
	addrs, err := child.SiloAddrs(1)
	if err != nil {
		return 0, err
	}

	dir := filepath.Join(g.Dir, "fourth")
	began := time.Now()
	defer os.RemoveAll(dir)

	fourth, err := plainSilo(ctx, addrs[0], g.Join, dir)
	if err != nil {
		return 0, err
	}

	took := time.Since(began).Seconds()
	g.notePeak(append(slices.Clone(g.Silos), fourth)...)
	if err := fourth.Stop(); err != nil {
		return 0, err
	}

	return took, operator.Remove(ctx, addrs[0], false, nil)
}
