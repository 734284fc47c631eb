package regions

// This file records one history of transactions and atomic reads under faults, for the checker of package causal. A user in each
// region reads and writes in turns, while links are cut, silos are killed, one region is restored and one is lost. The checker
// then looks for a read that shows a part of a transaction, or a transaction without its causes.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/machine/causal"
	"github.com/martinelli-go/martinelli/integration/bench/internal/regions/tallies"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/txn"
)

// Each transaction adds its number to two neighbours among these three sets.
var sets = []string{"a", "b", "c", "a"}

// recorder has a user in each region, and notes what the users do and see.
type recorder struct {
	*world
	users map[string]*user // those that are at work

	mu sync.Mutex
	causal.History
}

// user reads and writes in turns, in one region between two restores.
type user struct {
	reader    string // its name in the history
	stop      func()
	committed []int // the user's transactions; guarded by recorder.mu
}

func (b bench) history(ctx context.Context) error {
	w, err := open(ctx, b.Results, eu, us, asia)
	if err != nil {
		return err
	}
	defer w.close()

	h := &recorder{world: w, users: map[string]*user{}}
	defer h.stopUsers()

	for name := range w.regions {
		h.startUser(ctx, name, name)
	}

	backup := filepath.Join(b.Dir, "backup")
	var leader, inBackup int
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"all regions are linked", func() error { return nil }},
		{"us is backed up", func() error {
			inBackup = len(h.committed(us))
			return w.regions[us].backUp(ctx, backup)
		}},
		{"asia is cut off", func() error {
			w.cut(asia, eu, us)
			return nil
		}},
		{"the leader of eu is killed", func() (err error) {
			leader, err = w.regions[eu].killLeader(ctx)
			return err
		}},
		{"the silo and the links are back", func() error {
			w.heal()
			return w.regions[eu].Restart(ctx, leader)
		}},
		{"the silo of asia is killed, and starts again", func() error {
			w.regions[asia].Kill()
			return w.regions[asia].Restart(ctx, 0)
		}},
		{"us is cut off", func() error {
			w.cut(us, eu, asia)
			return nil
		}},
		{"us is restored from its backup", func() error {
			h.lose(us, inBackup)
			err := w.regions[us].restore(ctx, backup)
			if err == nil {
				h.startUser(ctx, us, "us, restored")
			}

			return err
		}},
		{"the links are back", func() error {
			w.heal()
			return h.awaitTransaction(ctx, asia, us)
		}},
		{"asia reaches only us", func() error {
			w.cut(asia, eu)
			return nil
		}},
		{"eu is cut off", func() error {
			w.cut(eu, us)
			return nil
		}},
		{"asia is lost, and us must pass on its blocks", func() error {
			err := h.awaitTransaction(ctx, asia, us)
			h.lose(asia, 0)
			w.heal()
			return err
		}},
	} {
		b.Say("%s", step.name)
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		if err := h.awaitCommits(ctx, report.Plan(b.Run, 60, 10)); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}

	h.stopUsers()
	violation := h.settle(ctx, eu, us)
	if violation != nil {
		b.Say("%.1000v", violation)
	}

	b.Require(fmt.Sprintf("blocks of a history with cuts, SIGKILL, a restore and a lost region (%d reads)", len(h.Reads)),
		float64(len(h.Blocks)), "causal, atomic", violation == nil)
	return nil
}

// read returns all sets and the counter as of one moment.
func (r *region) read(ctx context.Context, reader string) (causal.Read, error) {
	return txn.ReadAtomic(ctx, r.client, func(ctx context.Context) (_ causal.Read, err error) {
		read := causal.Read{Reader: reader, Sets: map[string][]int{}}
		for _, set := range sets[1:] {
			all, err := tallies.GlobalSets.At(r.client, set).All(ctx)
			if err != nil {
				return read, err
			}
			read.Sets[set] = slices.Collect(all)
		}

		read.Counter, err = tallies.GlobalTotal.On(r.client).Value(ctx)
		return read, err
	})
}

func (h *recorder) startUser(ctx context.Context, name, reader string) {
	ctx, cancel := context.WithCancel(ctx)
	var working sync.WaitGroup
	u := &user{reader: reader, stop: func() {
		cancel()
		working.Wait()
	}}

	h.users[name] = u
	working.Go(func() {
		for backoff.Sleep(ctx, 20*time.Millisecond) {
			h.turn(ctx, h.regions[name], u)
		}
	})
}

// turn makes a read, and then a transaction whose causes are all transactions that the read has seen. Both may fail.
func (h *recorder) turn(ctx context.Context, r *region, u *user) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()

	read, err := r.read(ctx, u.reader)
	if err != nil {
		return
	}

	h.mu.Lock()
	n := len(h.Blocks)
	transaction := causal.Block{Sets: sets[n%3:][:2], Amount: int64(n + 1), Causes: read.Blocks()}
	h.Reads, h.Blocks = append(h.Reads, read), append(h.Blocks, transaction)
	h.mu.Unlock()

	err = tallies.GetWriter(r.client, "user").Write(ctx, true, transaction.Sets, n, transaction.Amount)
	h.mu.Lock()
	defer h.mu.Unlock()

	switch {
	case err == nil:
		h.Blocks[n].Outcome, u.committed = causal.Committed, append(u.committed, n)
	case errors.Is(err, txn.ErrAborted):
		h.Blocks[n].Outcome = causal.Aborted
	}
}

func (h *recorder) stopUsers() {
	for _, u := range h.users {
		u.stop()
	}
}

// committed returns the transactions that the user of a region has committed.
func (h *recorder) committed(name string) []int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.users[name].committed
}

// awaitCommits waits until each user has committed n more transactions.
func (h *recorder) awaitCommits(ctx context.Context, n int) error {
	want := map[string]int{}
	for name := range h.users {
		want[name] = len(h.committed(name)) + n
	}

	for name := range want {
		enough := func(context.Context) (bool, error) { return len(h.committed(name)) >= want[name], nil }
		if err := await(ctx, name+" commits", 10*time.Millisecond, enough); err != nil {
			return err
		}
	}

	return nil
}

// awaitTransaction waits until the user of one region has seen the latest transaction of another. This shows that a cut has
// really ended.
func (h *recorder) awaitTransaction(ctx context.Context, from, to string) error {
	n := slices.Max(h.committed(from))
	shows := func(r causal.Read) bool {
		return r.Reader == h.users[to].reader && slices.Contains(r.Sets[sets[n%3]], n)
	}
	return await(ctx, to+" shows a block of "+from, 100*time.Millisecond, func(context.Context) (bool, error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		return slices.ContainsFunc(h.Reads, shows), nil
	})
}

// lose kills a region and ends its user. The user's first transactions are safe elsewhere, and the others may be lost.
func (h *recorder) lose(name string, safe int) {
	h.regions[name].Kill()
	u := h.users[name]
	u.stop()
	delete(h.users, name)

	h.mu.Lock()
	defer h.mu.Unlock()

	for _, n := range u.committed[safe:] {
		h.Blocks[n].Outcome = causal.InDoubt
	}
}

// settle reads until the regions are equal and have all committed transactions. It returns the violation, if there is one.
func (h *recorder) settle(ctx context.Context, names ...string) error {
	var violation error
	err := await(ctx, "the regions agree", 200*time.Millisecond, func(ctx context.Context) (bool, error) {
		h.Reads, h.Final = append(h.Reads, h.Final...), nil
		for _, name := range names {
			read, err := h.regions[name].read(ctx, h.users[name].reader)
			if err != nil {
				return false, err
			}
			h.Final = append(h.Final, read)
		}

		violation = h.Check()
		return !errors.Is(violation, causal.ErrLost) && !errors.Is(violation, causal.ErrDiverged), nil
	})

	return errors.Join(err, violation)
}

// killLeader kills the silo that leads the ledger, and returns its number.
func (r *region) killLeader(ctx context.Context) (leader int, _ error) {
	err := await(ctx, "a silo leads the ledger", 100*time.Millisecond, func(ctx context.Context) (bool, error) {
		status, err := r.client.Inspect(ctx, cluster.Inspection{})
		if err != nil {
			return false, err
		}

		for leader = range r.Silos {
			if slices.ContainsFunc(status.Silos, func(s cluster.SiloReport) bool { return s.LeadsLedger && s.Addr == r.Addr(leader) }) {
				r.Silos[leader].Kill()
				return true, nil
			}
		}

		return false, nil
	})

	return leader, err
}

func (r *region) backUp(ctx context.Context, dir string) error {
	operator, err := cluster.Operate(ctx, cluster.Config{Silos: r.Join, Logger: rig.Quiet}, "")
	if err != nil {
		return err
	}
	defer operator.Close()

	_, err = operator.Backup(ctx, dir, cluster.BackupOptions{})
	return err
}

// restore starts a dead region of one silo from a backup.
func (r *region) restore(ctx context.Context, backup string) error {
	if err := os.RemoveAll(r.DataDir(0)); err != nil {
		return err
	}
	if _, err := cluster.RestoreBackup(backup, r.DataDir(0)); err != nil {
		return err
	}
	if err := r.Restart(ctx, 0); err != nil {
		return err
	}

	return r.connect(ctx)
}
