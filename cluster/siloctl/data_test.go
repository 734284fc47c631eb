package main

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/samples/adcounter"
	sample "github.com/martinelli-go/martinelli/samples/bank"
)

// bankWith starts a bank. It returns a function that runs a command there, requires an exit code, and returns the output.
func bankWith(t *testing.T) (*silo.Silo, func(code int, args ...string) string) {
	return bankOn(t, silo.NewNetwork())
}

func bankOn(t *testing.T, network *silo.Network) (*silo.Silo, func(code int, args ...string) string) {
	return siloWith(t, silo.Config{Grains: bank.Grains(), Network: network})
}

func siloWith(t *testing.T, config silo.Config) (*silo.Silo, func(code int, args ...string) string) {
	config.Logger = slog.New(slog.DiscardHandler)
	s, err := silo.Start(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Stop(context.Background())) })

	return s, func(code int, args ...string) string {
		t.Helper()

		var out bytes.Buffer
		p := program{stdin: strings.NewReader("\ufeff12\r\n"), stdout: &out, stderr: &out, getenv: func(string) string { return "" },
			connectAsAdmin: func(ctx context.Context, c cluster.Config, secret string) (admin, error) {
				c.Listen = "operator:1"
				c.Network = config.Network.Messages
				return cluster.Operate(ctx, c, secret)
			},
			connect: func(ctx context.Context, c cluster.Config) (*cluster.Client, func() error, error) {
				c.Listen = "operator:1"
				c.Network = config.Network.Messages
				return connect(ctx, c)
			}}
		require.Equal(t, code, p.run(t.Context(), append([]string{args[0], "--silos", s.Addr()}, args[1:]...)), out.String())
		require.NotContains(t, out.String(), "\x1b")

		return out.String()
	}
}

func requireBalance(t *testing.T, s *silo.Silo, id bank.AccountID, want int64) {
	t.Helper()
	got, err := bank.GetAccount(s, id).Balance(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestListGetAndPut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := bankWith(t)
		require.Contains(t, siloctl(exitHealthy, "put", "account", "ada", "-", "--if", "none"), "balance: created")
		siloctl(exitHealthy, "put", "account", "\x1bbob", "5", "--if", "none")
		require.Regexp(t, `bank.Account .* grain .* string .* balance: txn.State`, siloctl(exitHealthy, "list"))
		require.Equal(t, "?bob\nsiloctl: there are more: give --from \"ada\", or a larger --limit\n", siloctl(exitHealthy, "list", "Account", "--limit", "1"))
		require.Contains(t, siloctl(exitHealthy, "list", "Account", "--json"), `"key": "\u001bbob"`)

		shown := regexp.MustCompile(`^txn.State balance, tag (\w+)\n  12\n$`).FindStringSubmatch(siloctl(exitHealthy, "get", "Account", "ada"))
		require.NotNil(t, shown)
		require.Contains(t, siloctl(exitHealthy, "put", "Account", "ada", "--if", shown[1], "--", "-3"), "balance: replaced")
		require.Contains(t, siloctl(exitUnhealthy, "put", "Account", "ada", "4", "--if", shown[1]), "has changed since it was read")
		requireBalance(t, s, "ada", -3)

		require.Contains(t, siloctl(exitUnhealthy, "get", "Account", "nobody"), "has stored nothing")
		require.NoError(t, bank.Sent.Delete(t.Context(), s, "ada"))
		require.Contains(t, siloctl(exitUnhealthy, "get", bank.Sent.At(s, "ada").ID().Kind(), "ada"), "the variable was deleted")
		require.Contains(t, siloctl(exitUnhealthy, "get", "Acount", "ada"), "siloctl list shows all")
		require.Contains(t, siloctl(exitUsage, "put", "Account", "ada", "4"), "--if")
		require.Contains(t, siloctl(exitUsage, "get", "Account"), "give a key")
	})
}

func TestGetTakesAQuery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, siloctl := siloWith(t, silo.Config{Grains: append(adcounter.Grains(), bank.Grains()...), Network: silo.NewNetwork()})
		siloctl(exitHealthy, "put", "ads", `[{"key":"a","value":"Rioja"},{"key":"b","value":"Cava"}]`, "--if", "none")
		siloctl(exitHealthy, "put", "contracts", `[{"ad":"a"},{"ad":"b"}]`, "--if", "none")
		time.Sleep(time.Second)
		require.Equal(t, `{"items":[{"contract":{"ad":"b","bounded":false},"banner":"Cava"}],"total":1,"next":""}`+"\n",
			siloctl(exitHealthy, "get", "offers", "--query", `{"where":{"field":"banner","words":"ca"}}`))

		const byValue = `{"order":[{"field":"value"}],"size":1`
		first := regexp.MustCompile(`(?s)"Cava".*"total": 2.*"next": "(.+)"`).FindStringSubmatch(siloctl(exitHealthy,
			"get", "ads", "--json", "--query", byValue+"}"))
		require.NotNil(t, first)
		require.Equal(t, `{"items":[{"key":"a","value":"Rioja"}],"total":2,"next":""}`+"\n",
			siloctl(exitHealthy, "get", "ads", "--query", byValue+`,"after":"`+first[1]+`"}`))

		require.Contains(t, siloctl(exitUnhealthy, "get", "ads", "--query", `{"order":[{"field":"colour"}]}`), "order[0].field")
		require.Contains(t, siloctl(exitUnhealthy, "get", "counted", "a", "--query", "{}"), "a set, a map or a view")
		require.Contains(t, siloctl(exitUnhealthy, "get", "Account", "ada", "--query", "{}"), "a set, a map or a view")
		require.Contains(t, siloctl(exitUsage, "get", "Account", "ada", "--query", "{}", "--state", "balance"), "give one of them")
	})
}

func TestVariablesAreCorrectedAndViewsShown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := siloWith(t, silo.Config{Grains: adcounter.Grains(), Network: silo.NewNetwork()})
		tagOf := func(words ...string) string {
			return regexp.MustCompile(`^variable, tag (\w+)\n`).FindStringSubmatch(siloctl(exitHealthy, append([]string{"get"}, words...)...))[1]
		}
		require.Contains(t,
			siloctl(exitHealthy, "put", "ads", `[{"key":"a","value":"Rioja"},{"key":"b","value":"Cava"}]`, "--if", tagOf("ads")), "ads: created")
		siloctl(exitHealthy, "put", "contracts", `[{"ad":"a"},{"ad":"b"}]`, "--if", "none")
		siloctl(exitHealthy, "put", "ordered", "a", "7", "--if", "none")
		require.Contains(t, siloctl(exitHealthy, "put", "contracts", `[{"ad":"b","bounded":true}]`, "--if", tagOf("contracts")), "contracts: replaced")
		time.Sleep(time.Second)
		require.Equal(t, "view\n  "+`[{"contract":{"ad":"b","bounded":true},"banner":"Cava"}]`+"\n", siloctl(exitHealthy, "get", "offers"))

		for want, words := range map[string][]string{
			"has changed since it was read": {"put", "ads", "[]", "--if", "none"},
			"is there twice":                {"put", "ads", `[{"key":"a","value":""},{"key":"a","value":""}]`, "--if", "none"},
			"an entry of a map is":          {"put", "ads", `[{"key":"a"}]`, "--if", "none"},
			"expected an array":             {"put", "contracts", "null", "--if", tagOf("contracts")},
			"exactly one value":             {"put", "ordered", "a", "null", "--if", tagOf("ordered", "a")},
			"is not a set, map or register": {"put", "counted", "a", "1", "--if", "none"},
			"is a view":                     {"put", "offers", "[]", "--if", "none"},
			"has no groups":                 {"get", "offers", "a"},
		} {
			require.Contains(t, siloctl(exitUnhealthy, words...), want)
		}
		require.Contains(t, siloctl(exitUsage, "put", "ordered", "7", "--if", "none"), "has keys")

		lines := filepath.Join(t.TempDir(), "all.jsonl")
		sheet := filepath.Join(t.TempDir(), "ordered.csv")
		siloctl(exitHealthy, "export", lines, "--kind", "ads", "--kind", "contracts", "--kind", "ordered")
		siloctl(exitHealthy, "export", sheet, "--kind", "ordered")
		for name, pair := range map[string][2]string{lines: {`{"key":"a","value":"Rioja"},`, ""}, sheet: {",7,", ",8,"}} {
			b, err := os.ReadFile(name)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(name, []byte(strings.Replace(string(b), pair[0], pair[1], 1)), 0o600))
		}
		require.Contains(t, siloctl(exitHealthy, "import", sheet, "--kind", "ordered"), "1 replaced")
		require.Contains(t, siloctl(exitUnhealthy, "import", lines, "--overwrite"), "with --variables")
		require.Contains(t, siloctl(exitHealthy, "import", lines, "--skip-others", "--overwrite"), "0 replaced, 0 unchanged, 0 kept; 3 other records skipped")
		require.Contains(t, siloctl(exitUnhealthy, "import", lines, "--variables"), "1 replaced, 1 unchanged, 1 kept")
		_, held, err := adcounter.Ads.On(s).Get(t.Context(), "a")
		require.NoError(t, err)
		require.False(t, held)
		require.Contains(t, siloctl(exitHealthy, "get", "ordered", "a"), "\n  8\n")

		unset := `{"kind":"ordered","key":"a","value":null}` + "\n" + `{"kind":"ordered","key":"b","value":1}`
		require.NoError(t, os.WriteFile(lines, []byte(unset), 0o600))
		require.Regexp(t, `(?s)line 1 was not applied.*no write empties a register.*1 created`, siloctl(exitUnhealthy, "import", lines, "--overwrite"))

		require.NoError(t, adcounter.Ordered.Delete(t.Context(), s, "a"))
		require.Contains(t, siloctl(exitUnhealthy, "put", "ordered", "a", "1", "--if", "none"), "the variable was deleted")
	})
}

func TestAnImportNamesTheLinesInDoubtAndGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := silo.NewNetwork()
		s, siloctl := bankOn(t, network)
		sheet := filepath.Join(t.TempDir(), "accounts.csv")

		text := []byte("key,value\n")
		for i := range maxBatchRows {
			text = fmt.Appendf(text, "a%d,1\n", i)
		}

		require.NoError(t, os.WriteFile(sheet, append(text, "last,7\n"...), 0o600))
		var requests atomic.Int32
		network.Messages.Tamper(func(from, _ string, service actor.Service) (bool, time.Duration) {
			return from == "operator:1" && service == link.ServiceRecords && requests.Add(1) == 7, 0 // one asks for the schemas, and five check
		})
		require.Regexp(t, `(?s)line 2 is in doubt.*line 257 is in doubt.*769 created.*256 lines are in doubt`,
			siloctl(exitUnhealthy, "import", sheet, "--kind", "Account"))

		requireBalance(t, s, "a0", 0)
		requireBalance(t, s, "last", 7)
	})
}

func TestExportAndImport(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := bankWith(t)
		dir := t.TempDir()
		sheet := filepath.Join(dir, "accounts.csv")
		lines := filepath.Join(dir, "all.jsonl")
		backup := filepath.Join(dir, "backup")
		edit := func(pairs ...string) {
			b, err := os.ReadFile(sheet)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(sheet, []byte(strings.NewReplacer(pairs...).Replace(string(b))), 0o600))
		}
		require.NoError(t, os.WriteFile(sheet, []byte("Accounts\nKey;Balance\nada;10\nbob;20\n=cy;x\n"), 0o600))
		require.Contains(t, siloctl(exitUsage, "import", sheet), "give --kind")
		require.Contains(t, siloctl(exitUnhealthy, "import", sheet, "--kind", "Account"), `line 5: value: "x" is not a plain integer`)
		requireBalance(t, s, "ada", 0)
		edit("=cy;x", "ada;30")
		require.Contains(t, siloctl(exitUnhealthy, "import", sheet, "--kind", "Account"), `line 5: line 3 has the key "ada" too`)
		edit("ada;30", "=cy;30")
		require.Contains(t, siloctl(exitUnhealthy, "import", sheet, "--kind", "Account", "--from-line", "9"), "no record from line 9 on")
		require.Contains(t, siloctl(exitHealthy, "import", sheet, "--kind", "Account", "--from-line", "4"), "2 states: 2 created")
		require.Contains(t, siloctl(exitHealthy, "import", sheet, "--kind", "Account"), "1 created, 0 replaced, 2 unchanged")

		require.Contains(t, siloctl(exitUnhealthy, "export", sheet, "--kind", "Account"), "name a new file")
		require.NoError(t, os.Remove(sheet))
		require.Contains(t, siloctl(exitHealthy, "export", sheet, "--kind", "Account"), "exported 3 records")
		require.Regexp(t, `^\x{feff}key,value,tag\n'=cy,30,t\w+\nada,10,t\w+\nbob,20,t\w+\n`,
			siloctl(exitHealthy, "export", "-", "--kind", "Account", "--format", "csv"))
		_, err := bank.GetAccount(s, "bob").Deposit(t.Context(), 1)
		require.NoError(t, err)
		edit(",10,", ",11,", ",20,", ",25,")
		require.Regexp(t, `(?s)line 4 was not applied \(counted as kept\): the state of "bob".*1 replaced, 1 unchanged, 1 kept`,
			siloctl(exitUnhealthy, "import", sheet, "--kind", "Account"))
		requireBalance(t, s, "ada", 11)
		requireBalance(t, s, "bob", 21)

		require.NoError(t, bank.Sent.At(s, "ada").Add(t.Context(), 7))
		siloctl(exitHealthy, "backup", backup)
		require.Contains(t, siloctl(exitHealthy, "export", lines, "--backup", backup, "--json"), `"records": 4`)
		siloctl(exitUnhealthy, "export", filepath.Join(dir, "none"), "--kind", "Acount")
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, left, 3, "an export leaves no backup, and no part of a file")

		other, siloctl := bankWith(t)
		require.Contains(t, siloctl(exitUnhealthy, "import", lines), "line 4: ")
		require.Regexp(t, `(?s)--create makes it.*0 created.*3 kept`, siloctl(exitUnhealthy, "import", lines, "--skip-others"))
		require.Contains(t, siloctl(exitHealthy, "import", lines, "--skip-others", "--create"), "3 created")
		requireBalance(t, other, "=cy", 30)

		moved := `{"kind":"old.Purse","key":"dan","tag":"t1","value":4}` + "\n"
		require.NoError(t, os.WriteFile(lines, []byte(moved+`{"kind":"Account","key":"eve","value":5}`), 0o600))
		require.Contains(t, siloctl(exitUnhealthy, "import", lines, "--kind", "Account"), "line 2: --kind is for a file of one kind")
		require.NoError(t, os.WriteFile(lines, []byte(moved), 0o600))
		require.Contains(t, siloctl(exitHealthy, "import", lines, "--kind", "Account"), "1 state: 1 created")
		require.Contains(t, siloctl(exitUsage, "export", filepath.Join(dir, "all.XLSX")), "no workbook")
	})
}

func TestAnExportLeavesNoProviderOutUnsaid(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := &state.Memory{}
		_, siloctl := siloWith(t, silo.Config{Grains: sample.Grains(), Network: silo.NewNetwork(), States: db})
		require.Contains(t, siloctl(exitUnhealthy, "export", "-"), "of bank.Account are missing", "an earlier cluster may have left states there")

		siloctl(exitHealthy, "put", "Account", "ada", `"Ada L."`, "--state", "owner", "--if", "none")
		siloctl(exitHealthy, "put", "Account", "ada", `{}`, "--state", "book", "--if", "none")
		require.Regexp(t, `(?s)exported 1 record,.*with --providers`, siloctl(exitUnhealthy, "export", "-"))
		require.Regexp(t, `(?s)"book".*"Ada L.".*exported 2 records.*read later`, siloctl(exitHealthy, "export", "-", "--providers"))
		require.Contains(t, siloctl(exitHealthy, "export", "-", "--providers", "--kind", "Account", "--state", "owner", "--format", "csv"), "ada,Ada L.,t")

		siloctl(exitUsage, "export", "-", "--providers", "--backup", t.TempDir())
	})
}

func TestAnExportNamesAProviderThatNoSiloCanRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config := silo.Config{Grains: sample.Grains(), Advertise: "silo:1", Network: silo.NewNetwork(), Memory: silo.NewMemory(), States: &state.Memory{}}
		s, siloctl := siloWith(t, config)
		siloctl(exitHealthy, "put", "Account", "ada", `"Ada L."`, "--state", "owner", "--if", "none")
		siloctl(exitHealthy, "put", "Account", "ada", `{}`, "--state", "book", "--if", "none")
		require.NoError(t, s.Stop(t.Context()))
		config.Grains = sample.Grains()[1:] // without accounts
		_, siloctl = siloWith(t, config)
		out := siloctl(exitUnhealthy, "export", "-", "--providers")
		require.Regexp(t, `(?s)exported 1 record,.*of bank.Account are missing`, out)
		require.NotContains(t, out, "read later")
	})
}

func TestErase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := bankWith(t)
		siloctl(exitHealthy, "put", "Account", "ada", "5", "--if", "none")
		require.Contains(t, siloctl(exitUsage, "erase", "Account", "ada"), "add --yes")
		require.Contains(t, siloctl(exitUsage, "erase", "Account", "ada", "bob", "--yes"), "a kind before each key")
		require.Contains(t, siloctl(exitUnhealthy, "erase", "Account", "ada", "Acount", "bob", "--yes"), "Nothing was deleted")

		requireBalance(t, s, "ada", 5)
		require.Regexp(t, `(?s)ada\W+1.*bob\W+0.*Erased from.*Not erased: devices.*soft delete`,
			siloctl(exitHealthy, "erase", "Account", "ada", "Account", "\x1bbob", "--yes"))

		requireBalance(t, s, "ada", 0)
		require.Contains(t, siloctl(exitHealthy, "erase", "Account", "ada", "--yes", "--drop-calls", "--json"), `"erased": true`)
	})
}
