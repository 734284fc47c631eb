package silo_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// startAll starts silos at addresses, all at once.
func startAll(t *testing.T, addrs []string, config func(i int) silo.Config) []*silo.Silo {
	t.Helper()

	silos := make([]*silo.Silo, len(addrs))
	errs := make([]error, len(addrs))
	ctx := within(t, 60*time.Second)
	var all sync.WaitGroup
	for i, addr := range addrs {
		all.Go(func() {
			c := config(i)
			c.Advertise = addr
			c.Join = strings.Join(addrs, ",")
			c.Logger = slog.New(slog.DiscardHandler)
			silos[i], errs[i] = silo.Start(ctx, c)
		})
	}

	all.Wait()
	for i, err := range errs {
		require.NoError(t, err, addrs[i])
	}

	return silos
}

func stopAll(t *testing.T, silos []*silo.Silo) {
	var all sync.WaitGroup
	for _, s := range silos {
		all.Go(func() { _ = s.Stop(within(t, 20*time.Second)) })
	}
	all.Wait()
}

// All silos come back at other addresses at once, twice, and find each other by what Join says: the second time, that
// is by what the cluster has made of the first.
func TestAllSilosMoveAtOnce(t *testing.T) {
	t.Parallel()

	network := silo.NewNetwork()
	memory := []*silo.Memory{silo.NewMemory(), silo.NewMemory(), silo.NewMemory()}
	for _, place := range []string{"a", "b", "c"} {
		var addrs []string
		for i := range memory {
			addrs = append(addrs, fmt.Sprintf("%s-%d:1", place, i))
		}

		silos := startAll(t, addrs, func(i int) silo.Config { return silo.Config{Network: network, Memory: memory[i]} })
		client, err := cluster.Connect(within(t, 20*time.Second), cluster.Config{
			Silos:   addrs[0],
			Network: network.Messages,
			Logger:  slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)

		require.EventuallyWithT(t, func(t *assert.CollectT) { // the silo that the client asks may lag behind the last one
			require.Len(t, client.View().Living(), len(addrs))
			for _, m := range client.View().Members {
				require.Contains(t, addrs, m.Addr)
			}
		}, 30*time.Second, 10*time.Millisecond)

		require.NoError(t, client.Close())
		stopAll(t, silos)
	}
}

// A copy of a directory is refused where the store has run since: at the place of the silo that it was made of, and
// beside it. The newest directory is not.
func TestCopiesOfDirectoriesAreRefused(t *testing.T) {
	t.Parallel()
	network := silo.NewNetwork()
	home := t.TempDir()
	addrs := []string{"a:1", "b:1", "c:1"}
	dir := func(name string) string { return filepath.Join(home, name) }
	silos := startAll(t, addrs, func(i int) silo.Config { return silo.Config{Network: network, DataDir: dir(addrs[i])} })
	start := func(addr, from string) error {
		var err error
		silos[2], err = silo.Start(t.Context(), silo.Config{ // no deadline: a refusal must come by itself
			Network: network, Advertise: addr, Join: strings.Join(addrs, ","), DataDir: from, Logger: slog.New(slog.DiscardHandler),
		})
		return err
	}
	require.NoError(t, silos[2].Stop(within(t, 20*time.Second)))
	require.NoError(t, os.CopyFS(dir("copy"), os.DirFS(dir("c:1"))))
	require.NoError(t, os.CopyFS(dir("second"), os.DirFS(dir("c:1"))))
	require.NoError(t, start("c:1", dir("c:1")))

	last := silos[2]
	var old *consensus.OldCopy
	require.ErrorAs(t, start("d:1", dir("second")), &old)
	require.Equal(t, "c:1", old.Known.Addr)
	require.Equal(t, "d:1", old.Copy.Addr)

	require.NoError(t, last.Stop(within(t, 20*time.Second)))
	require.ErrorAs(t, start("c:1", dir("copy")), &old)
	require.Equal(t, dir("copy"), old.Dir)
	require.ErrorAs(t, start("c:1", dir("copy")), &old, "a supervisor starts it again")
	require.NoError(t, start("c:1", dir("c:1")), "the newest directory is still there")
	stopAll(t, silos)
}

// With an open log the copy could vote for a silo that does not know better. Its logs are damaged, so opening one is noticed.
func TestAnOldCopyIsRefusedBeforeItOpensALog(t *testing.T) {
	t.Parallel()

	network := silo.NewNetwork()
	home := t.TempDir()
	addrs := []string{"a:1", "b:1", "c:1"}
	dir := func(name string) string { return filepath.Join(home, name) }
	silos := startAll(t, addrs, func(i int) silo.Config { return silo.Config{Network: network, DataDir: dir(addrs[i])} })

	start := func(from string) (*silo.Silo, error) {
		return silo.Start(within(t, 30*time.Second), silo.Config{
			Network: network, Advertise: "c:1", Join: strings.Join(addrs, ","), DataDir: dir(from), Logger: slog.New(slog.DiscardHandler),
		})
	}
	defer stopAll(t, silos[:2])

	require.NoError(t, silos[2].Stop(within(t, 20*time.Second)))
	require.NoError(t, os.CopyFS(dir("copy"), os.DirFS(dir("c:1"))))
	newest, err := start("c:1")
	require.NoError(t, err)
	stopAll(t, []*silo.Silo{newest})

	damaged := 0
	require.NoError(t, filepath.WalkDir(dir("copy"), func(path string, d os.DirEntry, err error) error {
		if err == nil && d.Name() == "wal-meta.db" {
			damaged++
			err = os.Remove(path)
		}
		return err
	}))

	require.NotZero(t, damaged)
	_, err = start("copy")
	require.ErrorAs(t, err, new(*consensus.OldCopy))
}
