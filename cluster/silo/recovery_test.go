package silo

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/survivors"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/suites/sessions"
	"github.com/martinelli-go/martinelli/txn"
)

const (
	recoveryAccounts = 12
	openingBalance   = 1000
	allThree         = "a:1,b:1,c:1"
)

func accountID(n int) bank.AccountID {
	return bank.AccountID(fmt.Sprint("account-", n%recoveryAccounts))
}

// openBank starts three silos with their directories in "data", and fills the accounts.
func (c *testNetwork) openBank(ledgers int) []*server {
	c.config.Grains = bank.Grains()
	c.config.Ledgers = ledgers

	silos := c.startAll(3, "data")
	for n := range recoveryAccounts {
		_, err := bank.GetAccount(silos[0], accountID(n)).Deposit(c.Context(), openingBalance)
		require.NoError(c, err)
	}

	return silos
}

// transferRound has each account n send n+1 to the next. The transfers also change variables.
func (c *testNetwork) transferRound(s *server, note string) {
	for n := range recoveryAccounts {
		_, err := bank.GetAccount(s, accountID(n)).Transfer(c.Context(), accountID(n+1), int64(n+1), note)
		require.NoError(c, err)
	}
}

// moveMoney is a transfer that changes no variable.
func moveMoney(ctx context.Context, s *server, from, to int, amount int64) error {
	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		if _, err := bank.GetAccount(s, accountID(from)).Deposit(ctx, -amount); err != nil {
			return err
		}

		_, err := bank.GetAccount(s, accountID(to)).Deposit(ctx, amount)
		return err
	})
}

func (c *testNetwork) balances(s *server) (each []int64, total int64) {
	for n := range recoveryAccounts {
		balance, err := bank.GetAccount(s, accountID(n)).Balance(c.Context())
		require.NoError(c, err)

		each = append(each, balance)
		total += balance
	}

	return each, total
}

// requireRounds checks that the variables of each account show that many transfers.
func (c *testNetwork) requireRounds(s *server, rounds int) {
	time.Sleep(3 * time.Second)
	for n := range recoveryAccounts {
		notes, err := bank.Journal.At(s, accountID(n)).Len(c.Context())
		require.NoError(c, err)
		require.Equal(c, rounds, notes)

		sent, err := bank.Sent.At(s, accountID(n)).Value(c.Context())
		require.NoError(c, err)
		require.EqualValues(c, rounds, sent)
	}
}

// crash kills silos, and leaves their directories in "crashed" as they were at that instant.
func (c *testNetwork) crash(silos ...*server) {
	for _, s := range silos {
		c.config.Network.Kill(s.Addr())
	}

	synctest.Wait()
	for _, s := range silos {
		c.copyDir(filepath.Join("data", s.Addr()[:1]), filepath.Join("crashed", s.Addr()[:1]))
	}

	ended, end := context.WithCancel(c.Context())
	end()
	for _, s := range silos {
		_ = s.Stop(ended) // it was killed
	}
}

// copyDir replaces a directory by the copy of another.
func (c *testNetwork) copyDir(from, to string) {
	require.NoError(c, os.RemoveAll(filepath.Join(c.root, to)))
	require.NoError(c, os.CopyFS(filepath.Join(c.root, to), os.DirFS(filepath.Join(c.root, from))))
}

// prepareRecovery does what siloctl recover does.
func (c *testNetwork) prepareRecovery(to string, partial bool, dirs ...string) (*survivors.Report, error) {
	var paths []string
	for _, dir := range dirs {
		paths = append(paths, filepath.Join(c.root, dir))
	}

	survey, err := survivors.Open(paths)
	if err != nil {
		return nil, err
	}
	defer survey.Close()

	return &survey.Report, survey.Prepare(c.Context(), filepath.Join(c.root, to), partial, func(int64) {})
}

// recoverFrom starts the silo a from some survivors, in the directory "new".
func (c *testNetwork) recoverFrom(dirs ...string) *server {
	_, err := c.prepareRecovery("new", false, dirs...)
	require.NoError(c, err)

	return c.start("a:1", allThree, "new")
}

// fingerprint returns the time and the hash of each file below a directory.
func (c *testNetwork) fingerprint(dir string) map[string]string {
	all := map[string]string{}
	require.NoError(c, filepath.Walk(filepath.Join(c.root, dir), func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}

		var content []byte
		if !info.IsDir() {
			content, err = os.ReadFile(path)
		}
		all[path] = fmt.Sprintf("%v %x", info.ModTime(), sha256.Sum256(content))

		return err
	}))

	return all
}

func TestASurvivorBecomesANewCluster(t *testing.T) {
	for name, ledgers := range map[string]int{"one ledger": 1, "several": 3} {
		t.Run(name, func(t *testing.T) {
			onTestNetwork(t, func(c *testNetwork) {
				silos := c.openBank(ledgers)
				c.transferRound(silos[0], "first")
				want, _ := c.balances(silos[0])

				_, err := c.prepareRecovery("new", false, "data/c")
				require.ErrorAs(c, err, new(*consensus.InUse))

				time.Sleep(time.Second)
				crashed := time.Now()
				c.crash(silos...)
				before := c.fingerprint("crashed/c")

				report, err := c.prepareRecovery("new", false, "crashed/c")
				require.NoError(c, err)
				require.Equal(c, []string{"a:1", "b:1"}, report.LostNames())
				require.WithinDuration(c, crashed, report.LastContact(), 2*time.Second)

				recovered := c.start("a:1", allThree, "new")
				require.Equal(c, before, c.fingerprint("crashed/c"))
				require.NoDirExists(c, backup.Pending(filepath.Join(c.root, "new")))
				got, _ := c.balances(recovered)
				require.Equal(c, want, got)
				c.requireRounds(recovered, 1)

				_, err = c.try("b:1", allThree, "crashed/b")
				require.Error(c, err, "an old silo")

				c.start("b:1", allThree, "new-b")
				last := c.start("c:1", allThree, "new-c")
				c.transferRound(last, "second")
				time.Sleep(30 * time.Second)
				c.requireRounds(last, 2)

				status := c.status()
				require.Empty(c, status.Problems)
				require.Len(c, status.Silos, 3)
				require.NotEqual(c, report.Cluster, status.Cluster)
			})
		})
	}
}

// A graceful stop leaves a checkpoint. It may also remove the silo's vote, which does not matter.
func TestRecoveryFromASnapshotAndTheLogAfterIt(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.openBank(1)
		c.transferRound(silos[0], "first")
		c.stop(silos[2])
		c.transferRound(silos[0], "second")
		silos[2] = c.start("c:1", allThree, "data/c")
		c.transferRound(silos[0], "third")
		want, _ := c.balances(silos[0])
		time.Sleep(time.Second)
		c.crash(silos...)

		snapshots, err := os.ReadDir(filepath.Join(c.root, "crashed/c/log/snapshots"))
		require.NoError(c, err)
		require.NotEmpty(c, snapshots)

		recovered := c.recoverFrom("crashed/c")
		got, _ := c.balances(recovered)
		require.Equal(c, want, got)
		c.requireRounds(recovered, 3)
	})
}

// etcd's --force-new-cluster panics on such a directory (etcd-io/etcd issue 13848).
func TestRecoveryFromARemovedSilo(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.openBank(1)
		c.transferRound(silos[0], "first")
		want, _ := c.balances(silos[0])
		c.drain(silos[2])
		c.remove("c:1", false)
		c.crash(silos[:2]...)

		report, err := c.prepareRecovery("both", false, "data/c", "crashed/b")
		require.NoError(c, err)
		require.Contains(c, report.Risks()[0], "had been removed")

		got, _ := c.balances(c.recoverFrom("data/c"))
		require.Equal(c, want, got)
	})
}

func TestRecoveryUsesTheBestOfAllSurvivors(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.openBank(1)
		c.transferRound(silos[0], "first")
		require.NoError(c, bank.Journal.At(silos[2], "deleted").Add(variable.WithLevel(c.Context(), variable.All), "erased-note"))

		// Only c has one write, and c misses a round and an erasure.
		c.cutOff("c:1")
		require.NoError(c, bank.Journal.At(silos[2], "alone").Add(c.Context(), "only on c"))
		c.crash(silos[2])
		time.Sleep(15 * time.Second)
		c.transferRound(silos[0], "second")
		require.NoError(c, c.operate(func(o *cluster.Operator) error {
			data, err := o.Data(c.Context())
			require.NoError(c, err)
			_, err = data.Erase(c.Context(), []cluster.EraseKey{{Kind: "bank.journal", Key: "deleted"}}, cluster.EraseOptions{})
			require.ErrorIs(c, err, cluster.ErrNotErased, "c is down")

			return nil
		}))
		want, _ := c.balances(silos[0])
		time.Sleep(time.Second)
		c.crash(silos[:2]...)

		recovered := c.recoverFrom("crashed/c", "crashed/b")
		got, _ := c.balances(recovered)
		require.Equal(c, want, got)
		c.requireRounds(recovered, 2)

		notes, err := bank.Journal.At(recovered, "alone").Len(c.Context())
		require.NoError(c, err)
		require.Equal(c, 1, notes)

		notes, err = bank.Journal.At(recovered, "deleted").Len(c.Context())
		require.NoError(c, err)
		require.Zero(c, notes)
		require.ErrorIs(c, bank.Journal.At(recovered, "deleted").Add(c.Context(), "again"), variable.ErrDeleted)

		for path := range c.fingerprint("new") {
			content, _ := os.ReadFile(path) // it may be a directory
			require.False(c, bytes.Contains(content, []byte("erased-note")), path)
		}
	})
}

func TestRecoveryTakesLedgersBackToAConsistentCut(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.openBank(3)
		round := func() {
			for n := range recoveryAccounts {
				require.NoError(c, moveMoney(c.Context(), silos[0], n, n+1, int64(n+1)))
			}
		}

		round()
		c.copyAll()
		round()
		time.Sleep(time.Second)
		c.crash(silos...)

		for number := 1; number <= 3; number++ {
			ledger := fmt.Sprint("ledger-", number)
			c.copyDir("crashed/c", "lagging")
			c.copyDir("copy/c/"+ledger, "lagging/"+ledger)

			_, err := c.prepareRecovery(ledger, false, "lagging")
			require.NoError(c, err)

			recovered := c.start(ledger+":1", ledger+":1", ledger)
			each, total := c.balances(recovered)
			require.EqualValues(c, recoveryAccounts*openingBalance, total)
			require.GreaterOrEqual(c, each[0], int64(openingBalance+recoveryAccounts-2), "the first round is kept")
			c.stop(recovered)
		}
	})
}

// The survivor's links are slow and uneven, so its logs end in the middle of transactions.
func TestRecoveryUnderLoadConservesMoney(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			onTestNetwork(t, func(c *testNetwork) {
				var mu sync.Mutex
				random := rand.New(rand.NewPCG(seed, 0))
				draw := func(n int) int {
					mu.Lock()
					defer mu.Unlock()
					return random.IntN(n)
				}

				c.config.Network.Delay(func(_, to string) time.Duration {
					if to == "c:1" {
						return time.Duration(draw(40)) * time.Millisecond
					}
					return time.Millisecond
				})
				silos := c.openBank(3)

				load, stop := context.WithCancel(c.Context())
				var workers sync.WaitGroup
				for range 6 {
					workers.Go(func() {
						for load.Err() == nil {
							from := draw(recoveryAccounts)
							_ = moveMoney(load, silos[0], from, from+1+draw(recoveryAccounts-1), int64(1+draw(9))) // the crash fails some
							time.Sleep(time.Millisecond)
						}
					})
				}

				time.Sleep(time.Second + time.Duration(draw(500))*time.Millisecond)
				for _, s := range silos {
					c.config.Network.Kill(s.Addr())
				}
				stop()
				c.crash(silos...)
				workers.Wait()

				each, total := c.balances(c.recoverFrom("crashed/c"))
				require.EqualValues(c, recoveryAccounts*openingBalance, total)
				require.NotEqual(c, slices.Min(each), slices.Max(each), "no transfer is left")
			})
		})
	}
}

func TestRecoveryRefusesVariablesThatAreAheadOfTheLog(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.openBank(1)
		c.copyAll()
		c.transferRound(silos[0], "first")
		time.Sleep(3 * time.Second)
		c.crash(silos...)
		c.copyDir("copy/c/log", "crashed/c/log")

		_, err := c.prepareRecovery("new", false, "crashed/c")
		require.NoError(c, err)
		_, err = c.try("a:1", allThree, "new")
		require.ErrorContains(c, err, "run it with --partial")

		_, err = c.prepareRecovery("partial", true, "crashed/c")
		require.NoError(c, err)
		_, total := c.balances(c.start("a:1", allThree, "partial"))
		require.EqualValues(c, recoveryAccounts*openingBalance, total)
	})
}

func TestRecoveryWithoutALedgerMustBePartial(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.openBank(3)
		time.Sleep(time.Second)
		c.crash(silos...)
		require.NoError(c, os.RemoveAll(filepath.Join(c.root, "crashed/c/ledger-2/raft")))

		report, err := c.prepareRecovery("new", false, "crashed/c")
		require.ErrorContains(c, err, "pass --partial")
		require.Equal(c, []int{2}, report.MissingLedgers)

		_, err = c.prepareRecovery("partial", true, "crashed/c")
		require.NoError(c, err)
		partial := c.start("p:1", "p:1", "partial")
		each, _ := c.balances(partial)
		require.EqualValues(c, 0, slices.Min(each))
		require.EqualValues(c, openingBalance, slices.Max(each))
		c.stop(partial)

		_, total := c.balances(c.recoverFrom("crashed/c", "crashed/b"))
		require.EqualValues(c, recoveryAccounts*openingBalance, total, "b has the ledger")
	})
}

func TestRecoveryCanBeRepeatedAfterAWrongBuild(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.openBank(1)
		c.transferRound(silos[0], "first")
		time.Sleep(time.Second)
		c.crash(silos...)
		_, err := c.prepareRecovery("new", false, "crashed/c")
		require.NoError(c, err)

		c.config.Grains = sessions.Grains(func(context.Context, string) {})
		_, err = c.try("a:1", allThree, "new")
		require.ErrorContains(c, err, "the build that the survivors last ran")

		// Without the plan, the copy is incomplete.
		c.config.Grains = bank.Grains()
		c.copyDir("new", "interrupted")
		require.NoError(c, os.Remove(filepath.Join(c.root, "interrupted/restore/recovery.json")))
		_, err = c.try("a:1", allThree, "interrupted")
		require.ErrorContains(c, err, "Run it again")

		c.requireRounds(c.start("a:1", allThree, "new"), 1)
	})
}

func TestRecoveryWithholdsTheRightsOfLostSilos(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.startAll(3, "data")
		everywhere := variable.WithLevel(c.Context(), variable.All)
		require.NoError(c, sessions.Stock.On(silos[1]).Add(everywhere, 10))
		require.NoError(c, sessions.Stock.On(silos[1]).Take(everywhere, 3))
		c.crash(silos...)

		report, err := c.prepareRecovery("new", false, "crashed/c")
		require.NoError(c, err)
		recovered := c.start("a:1", allThree, "new")
		require.Len(c, report.Lost, 2)

		for _, lost := range report.Lost {
			require.Zero(c, c.sellOut(recovered))
			require.Contains(c, c.warningNames(), "rights")
			require.NoError(c, c.release(lost.Store))
		}
		require.EqualValues(c, 7, c.sellOut(recovered))
	})
}

func TestRecoveryCopiesTheStoredFiles(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		scans := files.Of("scans", files.Limits{})
		bucket := filepath.Join(c.root, "bucket")
		require.NoError(c, os.Mkdir(bucket, 0o700))
		c.config.Grains = append(bank.Grains(), scans.Kind())
		c.config.Files = FilesIn(bucket)

		silos := c.startAll(3, "data")
		_, err := scans.At(silos[0], "passport").Put(c.Context(), strings.NewReader("a picture"), files.Options{})
		require.NoError(c, err)
		time.Sleep(time.Second)
		c.crash(silos...)

		_, err = c.prepareRecovery("new", false, "crashed/c")
		require.NoError(c, err)

		c.config.Files = FilesIn(c.TempDir())
		_, err = c.try("a:1", allThree, "new")
		require.ErrorContains(c, err, "the stored files")

		c.config.Files = FilesIn(bucket)
		file, err := scans.At(c.start("a:1", allThree, "new"), "passport").Open(c.Context())
		require.NoError(c, err)
		defer file.Close()

		content, err := io.ReadAll(file)
		require.NoError(c, err)
		require.Equal(c, "a picture", string(content))
	})
}
