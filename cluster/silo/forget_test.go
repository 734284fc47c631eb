package silo

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Clients connect, run transactions and leave, half of them without closing. Each leaves a few hundred bytes behind.
func TestClientsThatAreGoneLeaveLittle(t *testing.T) { // not in parallel: it looks at the memory of the process
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		network := NewNetwork()
		quiet := slog.New(slog.DiscardHandler)
		s, err := startServer(ctx, Config{Grains: bank.Grains(), Advertise: "a:1", Network: network, Logger: quiet})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Stop(ctx)) }()

		visit := func(i int) {
			addr := fmt.Sprint("client:", i)
			c, err := cluster.Connect(ctx, cluster.Config{Silos: "a:1", Listen: addr, Grains: bank.Shared(), Network: network.Messages, Logger: quiet})
			if !assert.NoError(t, err) {
				return
			}

			account := bank.GetAccount(c, bank.AccountID(fmt.Sprint(i%10)))
			for range 40 {
				_, err := account.Deposit(ctx, 1)
				assert.NoError(t, err)
			}

			assert.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
				_, err := account.Deposit(ctx, 1)
				return err
			}))

			if i%2 == 0 {
				network.Messages.Kill(addr)
			}

			assert.NoError(t, c.Close())
		}

		visits := func(from, to int) (ledger, heap int) {
			for ; from < to; from += 20 {
				var all sync.WaitGroup
				for i := range 20 {
					all.Go(func() { visit(from + i) })
				}
				all.Wait()
			}

			time.Sleep(time.Minute) // what a silo keeps for those that may come back
			synctest.Wait()

			for _, log := range []*consensus.Group{s.run.ledgers.MembershipLog, s.run.ledgers.LedgerLog} { // else some have just been cut, and some not
				require.NoError(t, log.Snapshot())
			}

			for range 3 { // pools keep what they have over one collection, and finalizers over another
				runtime.GC()
			}

			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			return s.run.ledgers.Ledger.Remembered(), int(m.HeapAlloc)
		}

		ledger, heap := visits(0, 100)
		moreLedger, moreHeap := visits(100, 500)
		t.Logf("400 clients: the ledger has %d bytes more, the process %d", moreLedger-ledger, moreHeap-heap)
		require.Less(t, moreLedger-ledger, 400*500)
		require.Less(t, moreHeap-heap, 400*5_000)
	})
}

// A client that is quiet while very many others come loses its number. It has another one after its next call.
func TestAClientWhoseNumberIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		network := NewNetwork()
		quiet := slog.New(slog.DiscardHandler)
		s, err := startServer(ctx, Config{Grains: bank.Grains(), Advertise: "a:1", Network: network, Logger: quiet})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Stop(ctx)) }()

		c, err := cluster.Connect(ctx, cluster.Config{Silos: "a:1", Listen: "client:1", Grains: bank.Shared(), Network: network.Messages, Logger: quiet})
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()

		deposit := func() error {
			_, err := bank.GetAccount(c, "alice").Deposit(ctx, 1)
			return err
		}
		require.NoError(t, deposit())

		_, next := s.run.ledgers.Ledger.Owner(0)
		for n := range next {
			_, err := s.run.ledgers.LedgerLog.Propose(ctx, commit.EncodeEntry(commit.End{Client: n}))
			require.NoError(t, err)
		}

		require.ErrorIs(t, deposit(), txn.ErrAborted)
		require.NoError(t, deposit())
	})
}

// When very many clients have left without closing, the ledger remembers only the transactions of the most recent ones.
func TestBlocksOfFewQuietClientsAreKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, err := startServer(ctx, Config{Grains: bank.Grains(), Advertise: "a:1", Network: NewNetwork(), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Stop(ctx)) }()

		_, first := s.run.ledgers.Ledger.Owner(0)
		const gone = 4 * commit.KeptQuiet
		var came, made []commit.Command
		for n := range uint64(gone) {
			came = append(came, commit.Register{})
			made = append(made, commit.Decision{Attempt: commit.Attempt{ID: commit.ID{Client: first + n, Seq: 1}, N: 1}})
		}

		for _, entry := range [][]commit.Command{came, made} {
			_, err := s.run.ledgers.LedgerLog.Propose(ctx, commit.EncodeEntry(entry...))
			require.NoError(t, err)
		}

		time.Sleep(3 * tuning.Get().QuietTime)
		synctest.Wait()
		known := 0
		for n := range uint64(gone) {
			b, err := s.run.ledgers.LedgerLog.Propose(ctx, commit.EncodeEntry(commit.Inquire{ID: commit.ID{Client: first + n, Seq: 1}}))
			require.NoError(t, err)
			rs, err := commit.DecodeResults(b)
			require.NoError(t, err)
			if rs[0].Code == commit.Committed {
				known++
			}
		}

		require.LessOrEqual(t, known, commit.KeptQuiet)
		require.Greater(t, known, commit.KeptQuiet/2)
	})
}

// The total amount of data that is kept for clients that have left without closing is bounded.
func TestWhatIsKeptForQuietClientsIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s, err := startServer(ctx, Config{Grains: bank.Grains(), Advertise: "a:1", Network: NewNetwork(), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Stop(ctx)) }()

		reply := make([]byte, 100_000)
		for range 2 * commit.KeptForQuiet / len(reply) {
			b, err := s.run.ledgers.LedgerLog.Propose(ctx, commit.EncodeEntry(commit.Register{}))
			require.NoError(t, err)
			rs, err := commit.DecodeResults(b)
			require.NoError(t, err)
			id := commit.ID{Client: rs[0].Client, Seq: 1}
			_, err = s.run.ledgers.LedgerLog.Propose(ctx,
				commit.EncodeEntry(commit.Decision{Attempt: commit.Attempt{ID: id, N: 1}, Reply: reply, HasReply: true}))
			require.NoError(t, err)
		}

		require.Greater(t, s.run.ledgers.Ledger.Remembered(), commit.KeptForQuiet*3/2)
		time.Sleep(3 * tuning.Get().QuietTime)
		synctest.Wait()
		require.Less(t, s.run.ledgers.Ledger.Remembered(), commit.KeptForQuiet)
		require.Greater(t, s.run.ledgers.Ledger.Remembered(), commit.KeptForQuiet/2, "the others are still remembered")
	})
}
