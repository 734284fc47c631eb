package backfill

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the cluster on which the tests and bench change run a backfill. They replace its silos one by one with
// another Build, wait for the migration with Await, and read what is stored from a backup.

// Cluster is three silos in this process, on a network in memory. One goroutine changes it, and any may call Silo.
type Cluster struct {
	*cluster.Operator
	rig *rig.Cluster

	mu    sync.Mutex
	silos [3]*silo.Silo // as callers see them
}

// patience bounds each step of a cluster.
const patience = 2 * time.Minute

// Start starts a cluster. Base has what all silos share. If it has a DataDir, theirs are below that.
func Start(ctx context.Context, base silo.Config, b Build) (*Cluster, error) {
	c := &Cluster{rig: rig.New(base, "silo-0:7000", "silo-1:7010", "silo-2:7020")}
	err := child.Together(len(c.silos), func(i int) error { return c.Replace(ctx, i, b, base.States) })
	if config := c.rig.Configs[0]; err == nil {
		c.Operator, err = cluster.Operate(ctx, cluster.Config{Silos: config.Join, Network: config.Network.Messages, Logger: config.Logger}, "")
	}

	if err != nil {
		c.Stop()
		return nil, err
	}

	return c, nil
}

// Silo returns the i-th silo, or the next that is up.
func (c *Cluster) Silo(i int) *silo.Silo {
	c.mu.Lock()
	defer c.mu.Unlock()

	for c.silos[i%len(c.silos)] == nil {
		i++
	}

	return c.silos[i%len(c.silos)]
}

func (c *Cluster) show(i int, s *silo.Silo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.silos[i] = s
}

// Replace stops the i-th silo if it is up, and starts it with its data, a build and a provider.
func (c *Cluster) Replace(ctx context.Context, i int, b Build, states state.Provider) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	c.show(i, nil)
	if err := c.rig.Stop(ctx, i); err != nil {
		return err
	}

	c.rig.Configs[i].Grains = b.Kinds()
	c.rig.Configs[i].States = states
	err := c.rig.Start(ctx, i)
	c.show(i, c.rig.Silos[i])

	return err
}

// Kill ends the i-th silo as SIGKILL would.
func (c *Cluster) Kill(i int) {
	c.show(i, nil)
	c.rig.Kill(i)
}

// Stop kills all silos. Silo still returns them, and their calls fail.
func (c *Cluster) Stop() {
	if c.Operator != nil {
		_ = c.Close()
	}
	c.rig.Kill()
}

// Await asks for the migrations until each of them is as wanted, or ctx ends. It returns the last answer.
func (c *Cluster) Await(ctx context.Context, wanted func(cluster.Migration) bool) ([]cluster.Migration, error) {
	for {
		bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
		m, err := c.Migrations(bounded)
		cancel()

		if err == nil && len(m.All) > 0 && !slices.ContainsFunc(m.All, func(m cluster.Migration) bool { return !wanted(m) }) {
			return m.All, nil
		}
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			return m.All, fmt.Errorf("the migrations are %+v: %w", m, errors.Join(err, ctx.Err()))
		}
	}
}

// IsDone reports whether a migration is.
func IsDone(m cluster.Migration) bool { return m.Phase == cluster.MigrationDone }

// Key is that of the n-th purse.
func Key(n int) string { return "purse-" + strconv.Itoa(n) }

// Seed gives the n-th of some new purses n euros in its two states, as build 1 would. It writes them into the ledger, of which
// there must be one, and activates no grain.
func (c *Cluster) Seed(ctx context.Context, purses int) error {
	const perTxn = 256
	var transactions errgroup.Group
	transactions.SetLimit(4)

	s := c.Silo(0)
	for from := 0; from < purses; from += perTxn {
		transactions.Go(func() error {
			r := commit.Record{Participant: commit.Participant{Node: s.Addr(), Grain: wire.NewID(Kind, Key(from)), Activation: 1}, Revision: 1}
			for n := from; n < min(from+perTxn, purses); n++ {
				value := Build{Number: 1}.Encode(int64(n))
				for f, value := range [...][]byte{value, append([]byte{1}, value...)} { // a durable value has a byte before it
					key := commit.StateKey{Grain: wire.NewID(Kind, Key(n)), State: Transactional + Field(f)}
					r.Reads, r.Writes = append(r.Reads, commit.Read{Key: key}), append(r.Writes, commit.Write{Key: key, Value: value})
				}
			}

			return txn.Atomic(ctx, s, func(ctx context.Context) error {
				link.BranchOf(wire.BlockOf(ctx)).Merge(r)
				return nil
			})
		})
	}

	return transactions.Wait()
}

// Stored takes a backup into a new directory, and calls each with the two states of all purses in its ledger.
func (c *Cluster) Stored(ctx context.Context, dir string, each func(key string, f Field, value []byte)) error {
	if _, err := c.Backup(ctx, dir, cluster.BackupOptions{Partial: true}); err != nil { // a silo may be dead
		return err
	}

	file, err := os.Open(filepath.Join(dir, backup.Ledger))
	if err != nil {
		return err
	}
	defer file.Close()

	ledger := commit.NewLedger(commit.Config{})
	if err := ledger.Restore(bufio.NewReader(file)); err != nil {
		return err
	}

	ledger.States(func(w commit.Write) {
		switch {
		case w.Key.Grain.Kind() != Kind:
		case w.Key.State == Transactional:
			each(w.Key.Grain.Key(), Transactional, w.Value)
		case w.Key.State == Durable && len(w.Value) > 0:
			each(w.Key.Grain.Key(), Durable, w.Value[1:])
		}
	})

	return nil
}
