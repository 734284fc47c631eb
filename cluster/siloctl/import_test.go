package main

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	sample "github.com/martinelli-go/martinelli/samples/bank"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestAnImportThatHasStoppedStoresNoLineTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := silo.NewNetwork()
		s, siloctl := bankOn(t, network)
		sheet := filepath.Join(t.TempDir(), "accounts.csv")
		rest := ""
		for i := range 300 { // more than one request
			rest += fmt.Sprintf("a%d,1\n", i)
		}
		command := []string{"import", sheet, "--kind", "Account", "--overwrite"}
		require.NoError(t, os.WriteFile(sheet, []byte("key,value\nk,1\n"+rest), 0o600))
		var requests atomic.Int32
		network.Messages.Tamper(func(from, _ string, service actor.Service) (bool, time.Duration) {
			if from == "operator:1" && service == link.ServiceRecords && requests.Add(1) == 3 { // the file changes during its last check
				_ = os.WriteFile(sheet, []byte("key,value\n"+strings.Repeat("k", 40_000)+",1\n"+rest), 0o600)
			}
			return false, 0
		})
		require.Regexp(t, `(?s)255 created.*line 2: .*Run the command again`, siloctl(exitUnhealthy, command...))
		_, err := bank.GetAccount(s, "a0").Deposit(t.Context(), 5)
		require.NoError(t, err)

		require.NoError(t, os.WriteFile(sheet, []byte("key,value\n"+rest+"mended,1\n"), 0o600))
		require.Contains(t, siloctl(exitHealthy, append(command, "--check")...), "46 would be created, 0 replaced, 254 unchanged, 1 kept")
		said := siloctl(exitUnhealthy, append(command, "--from-line", "2")...)
		requireBalance(t, s, "a0", 6)
		require.Regexp(t, `(?s)line 2 was not applied.*an earlier run.*46 created, 0 replaced, 254 unchanged, 1 kept`, said)
		require.Contains(t, siloctl(exitUnhealthy, command...), "Delete it for a new import")
		requireBalance(t, s, "a0", 6)

		_, elsewhere := bankWith(t)
		require.Contains(t, elsewhere(exitUnhealthy, command...), "an import into another cluster")
		require.Regexp(t, `(?s)warning: .*another cluster.*301 would be created`, elsewhere(exitHealthy, append(command, "--check")...))
		require.NoError(t, os.Remove(sheet+".progress"))
		require.Contains(t, elsewhere(exitHealthy, command...), "301 created")
		require.NoFileExists(t, sheet+".progress")
		require.Contains(t, siloctl(exitUnhealthy, append(command, "--progress", sheet)...), "is not the progress of an import")
	})
}

func TestAnImportThatWasKilledStoresNoLineTwice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := silo.NewNetwork()
		s, siloctl := bankOn(t, network)
		sheet := filepath.Join(t.TempDir(), "accounts.csv")
		require.NoError(t, os.WriteFile(sheet, []byte("key,value\nada,1\nbob,2\n"), 0o600))

		var left atomic.Value // what a kill during the last request leaves
		network.Messages.Tamper(func(from, _ string, service actor.Service) (bool, time.Duration) {
			if from == "operator:1" && service == link.ServiceRecords {
				progress, _ := os.ReadFile(sheet + ".progress")
				left.Store(progress)
			}
			return false, 0
		})

		command := []string{"import", sheet, "--kind", "Account", "--overwrite"}
		siloctl(exitHealthy, command...)
		require.NoError(t, os.WriteFile(sheet+".progress", append(left.Load().([]byte), "torn"...), 0o600))
		_, err := bank.GetAccount(s, "ada").Deposit(t.Context(), 5)
		require.NoError(t, err)

		for range 2 {
			require.Regexp(t, `(?s)line 2 is in doubt.*0 replaced, 1 unchanged`, siloctl(exitUnhealthy, command...))
			requireBalance(t, s, "ada", 6)
		}
	})
}

func TestAnEmptyFileIsImportedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, siloctl := bankWith(t)
		lines := fileWith(t, "all.jsonl", exportOf(t, siloctl, "all.jsonl"))
		require.Contains(t, siloctl(exitUnhealthy, "import", lines), "give --allow-empty")

		siloctl(exitUnhealthy, "import", lines, "--check")
		siloctl(exitUnhealthy, "import", fileWith(t, "cut.csv", "\ufeff"), "--kind", "Account")
		siloctl(exitHealthy, "import", lines, "--allow-empty")
		siloctl(exitHealthy, "import", fileWith(t, "none.csv", exportOf(t, siloctl, "none.csv", "--kind", "Account")), "--kind", "Account")
	})
}

func TestACheckRecordsNoSlot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		kinds := sample.Grains()
		accounts := kinds[slices.IndexFunc(kinds, func(k grains.Kind) bool { return k.Name() == "bank.Account" })].Grain()
		accounts.WithLedger, accounts.PreferLocal = false, true

		_, siloctl := siloWith(t, silo.Config{Grains: kinds, Network: silo.NewNetwork()})
		slots := func() (n int) {
			dir := filepath.Join(t.TempDir(), "backup")
			siloctl(exitHealthy, "backup", dir)
			chain, err := backup.Open(dir)
			require.NoError(t, err)
			ledger, err := chain.File(backup.Ledger)
			require.NoError(t, err)
			defer ledger.Close()

			require.NoError(t, commit.SnapshotStates(bufio.NewReader(ledger), func(w commit.Write) bool {
				if w.Key.Grain.Kind() == "bank.Account" && w.Key.State == wire.PlaceState {
					n++
				}
				return true
			}))

			return n
		}

		command := []string{"import", fileWith(t, "owners.csv", "key,value\nada,Ada\n"), "--kind", "Account", "--state", "owner"}
		require.Contains(t, siloctl(exitHealthy, append(command, "--check")...), "1 would be created")
		require.Zero(t, slots())

		siloctl(exitHealthy, command...)
		require.Equal(t, 1, slots())
		require.Contains(t, siloctl(exitHealthy, append(command, "--check")...), "1 unchanged")
	})
}

func TestAnImportOfVariablesSaysHowToCompleteWhatIsInDoubt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := silo.NewNetwork()
		_, siloctl := bankOn(t, network)
		const line = `{"kind":"bank.journal","key":"ada","value":["a","b"]}`
		file := fileWith(t, "all.jsonl", line)
		var lost atomic.Bool
		network.Messages.Tamper(func(from, _ string, service actor.Service) (bool, time.Duration) {
			progress, _ := os.ReadFile(file + ".progress") // it is written just before the first put
			return from == "operator:1" && service == link.ServiceRecords && len(progress) > 0 && !lost.Swap(true), 0
		})

		require.Regexp(t, `(?s)stored only in part.*has left 1 line in doubt.*import that with --overwrite`, siloctl(exitUnhealthy, "import", file))
		siloctl(exitHealthy, "put", "bank.journal", "ada", `["a"]`, "--if", "none")
		require.Contains(t, siloctl(exitUnhealthy, "import", file, "--overwrite"), "from a new file with --overwrite")
		require.Contains(t, siloctl(exitHealthy, "import", fileWith(t, "new.jsonl", line), "--overwrite"), "1 replaced")
	})
}

func TestAnImportNamesTheLinesAboveTheHeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, siloctl := bankWith(t)
		sorted := fileWith(t, "sorted.csv", "ada,1\n\nbob,2\nkey,value\nmia,3\n")

		said := siloctl(exitHealthy, "import", sorted, "--kind", "Account")
		require.Regexp(t, `(?s)line 1 is skipped.*"ada,1".*line 3 is skipped.*1 created`, said)
		require.Equal(t, 2, strings.Count(said, "above the header"))
		require.Regexp(t, `"lines_above_header":\s*\[\s*1,\s*3\s*\]`, siloctl(exitHealthy, "import", sorted, "--kind", "Account", "--json"))

		long := fileWith(t, "long.csv", strings.Repeat("ada,1\n", 30)+"key,value\nmia,3\n")
		require.Contains(t, siloctl(exitHealthy, "import", long, "--kind", "Account", "--check"), "30 lines are skipped in all, up to line 30")
	})
}

func TestATableFromADatabaseIsImported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := bankWith(t)
		flags := []string{"--kind", "Account", "--key-column", "id", "--ignore", "created", "--ignore", "notes", "--null", "NULL"}

		table := fileWith(t, "dump.csv", "id,created,value,notes\n's-Hertogenbosch,today,7,NULL\nbob,NULL,NULL,x\n")
		require.Contains(t, siloctl(exitHealthy, append([]string{"import", table}, flags...)...), "2 created")
		requireBalance(t, s, "'s-Hertogenbosch", 7)

		siloctl(exitUsage, append([]string{"import", fileWith(t, "all.jsonl", `{"key":"a","value":1}`)}, flags...)...)
	})
}

func TestAnImportListsSeveralErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := bankWith(t)
		long := strings.Repeat("k", 40_000)

		for file, want := range map[string]string{
			"key,value\nada,1\n" + strings.Repeat("bob,x\n", 30) + "ada,2\n": `line 12: value: .*\n.*line 33: line 2 has the key.*\n.*31 errors, of which 11`,
			"key,value\n" + long + "1,1\nada,1\n" + long + "2,1\n":           `line [24]: .*MaxKey.*\n.*line [24]: .*MaxKey.*\n.*the 2 errors`,
			`{"key":"ada","value":1}` + "\n{\n" + `{"key":"b","value":"x"}`:  `line 2: .*\n.*line 3: .*\n.*the 2 errors`,
		} {
			require.Regexp(t, want+".*Nothing was stored", siloctl(exitUnhealthy, "import", fileWith(t, "wrong", file), "--kind", "Account"))
		}
		requireBalance(t, s, "ada", 0)
	})
}
