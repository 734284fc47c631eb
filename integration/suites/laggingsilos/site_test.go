package laggingsilos

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// site is a cluster in simulated time whose links can stall, also those of the Raft logs.
type site struct {
	t        *testing.T
	network  *silo.Network
	configs  map[string]silo.Config
	client   *cluster.Client
	operator *cluster.Operator

	mu      sync.Mutex
	silos   map[string]*silo.Silo
	stalled map[[2]string]time.Time // until when, by sender and receiver
}

// startSite starts n silos. Their directories are below root, or in memory if that is empty.
func startSite(t *testing.T, n, ledgers int, root string) *site {
	s := &site{
		t: t, network: silo.NewNetwork(),
		configs: map[string]silo.Config{}, silos: map[string]*silo.Silo{}, stalled: map[[2]string]time.Time{},
	}
	s.network.Delay(s.delay)

	var addrs []string
	for i := range n {
		addrs = append(addrs, fmt.Sprintf("silo-%d:7000", i))
	}
	join := strings.Join(addrs, ",")
	logger := slog.New(slog.DiscardHandler)

	for i, addr := range addrs {
		config := silo.Config{
			Grains: Shared(), Logger: logger, MemoryLimit: -1, StateCache: 8 << 20, Ledgers: ledgers,
			Network: s.network, Advertise: addr, Join: join, DataDir: filepath.Join(root, fmt.Sprint(i)),
		}
		if root == "" {
			config.Disk = silo.NewDisk()
		}
		s.configs[addr] = config
	}

	var all sync.WaitGroup
	for _, addr := range addrs {
		all.Go(func() { s.start(addr) })
	}
	all.Wait()

	var err error
	s.operator, err = cluster.Operate(t.Context(), cluster.Config{Silos: join, Listen: "operator:1", Network: s.network.Messages, Logger: logger}, "")
	require.NoError(t, err)
	s.client, err = s.network.Connect(t.Context(), cluster.Config{Silos: join, Listen: "client:1", Grains: Shared(), Logger: logger})
	require.NoError(t, err)

	t.Cleanup(func() {
		_ = s.client.Close()
		_ = s.operator.Close()
		for _, addr := range addrs {
			all.Go(func() { _ = s.stop(addr) })
		}
		all.Wait()
		time.Sleep(10 * time.Minute)
	})
	time.Sleep(8 * time.Second)

	return s
}

func (s *site) delay(from, to string) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	return 200*time.Microsecond + max(0, time.Until(s.stalled[[2]string{from, to}]))
}

// stall holds back what one silo sends to another for a while.
func (s *site) stall(from, to string, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.stalled[[2]string{from, to}] = time.Now().Add(d)
}

func (s *site) start(addr string) {
	started, err := silo.Start(s.t.Context(), s.configs[addr])
	assert.NoError(s.t, err)

	s.mu.Lock()
	defer s.mu.Unlock()

	s.silos[addr] = started
}

// stop shuts a silo down gracefully.
func (s *site) stop(addr string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()

	return s.silos[addr].Stop(ctx)
}

func (s *site) crash(addr string) {
	s.network.Kill(addr)
	_ = s.stop(addr) // it reaches nobody, and only closes its files
}

func (s *site) status() *cluster.Report {
	report, err := s.operator.Inspect(s.t.Context(), cluster.Inspection{})
	require.NoError(s.t, err)

	return report
}

// nonVoters returns the addresses of the silos without a vote.
func (s *site) nonVoters() (addrs []string) {
	for _, m := range s.status().Silos {
		if m.Log != cluster.LogVoter {
			addrs = append(addrs, m.Addr)
		}
	}
	require.NotEmpty(s.t, addrs)

	return addrs
}

// age lets the grace periods after the start pass. The silos have resumed their periodic work when it returns.
func (s *site) age() {
	s.network.Advance(70 * time.Second)
	s.network.Wake()
	time.Sleep(2 * time.Second)
}

// separateLeaders causes elections until different silos lead the membership log and the ledger. A silo can then lag in one alone.
func (s *site) separateLeaders() {
	for range 60 {
		status := s.status()
		require.NotEmpty(s.t, status.Leader)
		require.NotEmpty(s.t, status.LedgerLeader)
		if status.Leader != status.LedgerLeader {
			return
		}

		s.network.Pause(status.Leader)
		time.Sleep(1500 * time.Millisecond)
		s.network.Resume(status.Leader)
		time.Sleep(5 * time.Second)
	}
	require.FailNow(s.t, "one silo keeps leading both logs")
}

// orders is how many orders one call of pay writes. With so many, each pair of silos comes first in the line of some order.
const orders = 500

// pay writes the orders from first on in one transaction.
func (s *site) pay(first int64) { s.payAfter(first, func() {}) }

// payAfter is pay, but calls beforeCommit between the writes and the commit.
func (s *site) payAfter(first int64, beforeCommit func()) {
	require.NoError(s.t, txn.Atomic(s.t.Context(), s.client, func(ctx context.Context) error {
		for key := first; key < first+orders; key++ {
			if err := Orders.At(s.client, key).Add(ctx, "paid"); err != nil {
				return err
			}
		}
		beforeCommit()

		return nil
	}))
}

// unpaid returns those of the orders from first on that lack their write.
func (s *site) unpaid(first int64) (keys []int64) {
	for key := first; key < first+orders; key++ {
		n, err := Orders.At(s.client, key).Len(variable.WithLevel(s.t.Context(), variable.All))
		require.NoError(s.t, err)
		if n == 0 {
			keys = append(keys, key)
		}
	}

	return keys
}

// The drafts that save overwrites, and the size of each.
const drafts, draftBytes = 8, 32 << 10

// save overwrites the drafts in transactions, whose changes have about that many bytes in all.
func (s *site) save(bytes int) {
	var writers errgroup.Group
	for key := range int64(drafts) {
		writers.Go(func() error {
			for range bytes / drafts / draftBytes {
				err := txn.Atomic(s.t.Context(), s.client, func(ctx context.Context) error {
					return Drafts.At(s.client, key).Set(ctx, strings.Repeat("x", draftBytes))
				})
				if err != nil {
					return err
				}
			}

			return nil
		})
	}
	require.NoError(s.t, writers.Wait())
}
