package silo

import (
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo has left, and its store still has a copy of the ledger. While that is so, nothing is written that its build did not
// know.
func TestTheBuildOfACopyCounts(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	network := NewNetwork()
	addrs := []string{"a:1", "b:1", "c:1"}
	begin := func(addr string) *server {
		s, err := startServer(ctx, Config{Advertise: addr, Join: strings.Join(addrs, ","), Network: network, Logger: slog.New(slog.DiscardHandler)})
		assert.NoError(t, err)
		return s
	}

	silos := make([]*server, len(addrs))
	var all sync.WaitGroup
	for i, addr := range addrs {
		all.Go(func() { silos[i] = begin(addr) })
	}

	all.Wait()
	late := begin("late:1") // three vote already
	require.False(t, t.Failed())

	defer func() {
		for _, s := range silos {
			all.Go(func() { _ = s.Stop(ctx) })
		}
		all.Wait()
	}()

	id := late.run.self.ID
	require.NoError(t, late.Stop(ctx))

	a := silos[0].run
	written := func() int { // if the build of late was of the first release
		t := &view.Table{}
		for _, m := range a.self.Views.Current().Members {
			if m.ID == id {
				m.Versions = nil
			}
			t.Members = append(t.Members, m)
		}

		return t.FormatOf(a.membership.HasCopy)
	}

	require.Eventually(t, func() bool {
		m, ok := a.self.Views.Current().Member(id)
		return ok && !m.Alive()
	}, time.Minute, 10*time.Millisecond)

	m, _ := a.self.Views.Current().Member(id)
	require.False(t, m.Voter)
	require.Equal(t, 1, written())
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(silos, func(s *server) bool { return s.run.membership.Expel(id) })
	}, time.Minute, 10*time.Millisecond)
	require.Eventually(t, func() bool { return written() == view.Format }, time.Minute, 10*time.Millisecond)
}

// The directory of a ledger that has entries which earlier builds do not know is refused by them.
func TestADirectorySaysWhichBuildsKnowIt(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	dir := t.TempDir()
	config := Config{Grains: bank.Grains(), Advertise: "a:1", Network: NewNetwork(), DataDir: dir, Logger: slog.New(slog.DiscardHandler)}
	s, err := startServer(ctx, config)
	require.NoError(t, err)
	_, err = bank.GetAccount(s, "a").Deposit(ctx, 5)
	require.NoError(t, err)

	n := deviceOf(t, s) // the first release does not know its changes
	require.NoError(t, bank.Sent.At(n, "a").Add(ctx, 1))
	require.NoError(t, n.Flush(ctx))
	require.NoError(t, s.Stop(ctx))

	store, err := consensus.OpenStore(dir)
	require.NoError(t, err)
	ledger, err := store.Part(ledgers.LedgerPart)
	require.NoError(t, err)
	require.Equal(t, commit.MarkFormat, ledger.Form(), "the newest entries are the marks of views")
	require.NoError(t, ledger.Require(view.Format+1))
	require.NoError(t, store.Close())

	_, err = startServer(ctx, config)
	var newer *consensus.NewerBuild
	require.ErrorAs(t, err, &newer)
	require.Equal(t, filepath.Join(dir, ledgers.LedgerPart), newer.Dir)
}
