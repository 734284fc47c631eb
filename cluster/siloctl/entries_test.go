package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	shopping "github.com/martinelli-go/martinelli/codegen/martinelli/template/list"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/samples/adcounter"
	"github.com/martinelli-go/martinelli/samples/rental/org"
)

// smallMessage is a MaxMessage that a thousand entries exceed.
const smallMessage = 64 << 10

func adsAndBank(t *testing.T) (*silo.Silo, func(code int, args ...string) string) {
	return siloWith(t, silo.Config{Grains: append(adcounter.Grains(), bank.Grains()...), Network: silo.NewNetwork(), MaxMessage: smallMessage})
}

func fileWith(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// exportOf returns the file that an export writes.
func exportOf(t *testing.T, siloctl func(int, ...string) string, name string, flags ...string) string {
	path := filepath.Join(t.TempDir(), name)
	siloctl(exitHealthy, append([]string{"export", path}, flags...)...)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

func TestALargeVariableIsImportedInEachFormat(t *testing.T) {
	t.Parallel()

	var ads, journal strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&ads, "a%d,%s\n", i, strings.Repeat("x", 200))
	}

	for i := range 12_000 { // their encodings fit into one write, and their dots do not
		fmt.Fprintf(&journal, "ada,e%d\n", i)
	}

	for kind, table := range map[string]string{"ads": "key,value\n" + ads.String(), "bank.journal": "variable,value\n" + journal.String()} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				_, source := adsAndBank(t)
				source(exitHealthy, "import", fileWith(t, "in.csv", table), "--kind", kind, "--entries")
				want := exportOf(t, source, "all.jsonl", "--kind", kind)
				require.Contains(t, source(exitHealthy, "get", "--query", `{"size":1}`, kind, map[string]string{"bank.journal": "ada"}[kind]),
					fmt.Sprintf(`"total":%d,`, strings.Count(table, "\n")-1))

				for _, file := range []string{want, exportOf(t, source, "all.csv", "--kind", kind)} {
					_, siloctl := adsAndBank(t)
					require.Contains(t, siloctl(exitHealthy, "import", fileWith(t, "all", file), "--kind", kind, "--variables", "--create"), "1 created")
					require.Equal(t, want, exportOf(t, siloctl, "all.jsonl", "--kind", kind))
				}

				emptied := want[:strings.Index(want, `"value":[`)] + `"value":[]}`
				require.Contains(t, source(exitHealthy, "import", fileWith(t, "none.jsonl", emptied), "--variables"), "1 replaced")
				require.Contains(t, source(exitHealthy, "get", kind, map[string]string{"bank.journal": "ada"}[kind]), "  []\n")
			})
		})
	}
}

func TestTheCheckFindsWhatTheSilosWouldRefuse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := adsAndBank(t)
		require.NoError(t, adcounter.Ordered.Delete(t.Context(), s, "gone"))
		siloctl(exitHealthy, "put", "contracts", `[{"ad":"a"}]`, "--if", "none")
		before := exportOf(t, siloctl, "all.jsonl")

		long := strings.Repeat("x", 2*smallMessage)
		for want, line := range map[string]string{
			"Config.MaxKey":            `{"kind":"Account","key":"` + long[:40_000] + `","value":1}`,
			"its name has":             `{"kind":"ordered","key":"` + long[:5000] + `","value":1}`,
			"the variable was deleted": `{"kind":"ordered","key":"gone","value":1}`,
			"the JSON lacks":           `{"kind":"contracts","key":"","value":[{"ad":"b"}]}`,
			`the entry "z" has`:        `{"kind":"ads","key":"","value":[{"key":"a","value":""},{"key":"z","value":"` + long + `"}]}`,
		} {
			file := fileWith(t, "all.jsonl", `{"kind":"Account","key":"ada","value":1}`+"\n"+line)
			for _, flag := range []string{"--check", "--variables"} {
				require.Regexp(t, "line 2: .*"+want+".*Nothing was stored", siloctl(exitUnhealthy, "import", file, "--overwrite", flag))
				require.NoFileExists(t, file+".progress")
			}
		}

		table := fileWith(t, "ads.csv", "key,value\na,Rioja\nz,"+long)
		require.Regexp(t, `line 3: the entry "z" has .*Nothing was stored`, siloctl(exitUnhealthy, "import", table, "--kind", "ads", "--entries"))

		valid := fileWith(t, "all.jsonl", `{"kind":"Account","key":"ada","value":1}`+"\n"+`{"kind":"ordered","key":"a","tag":"t1","value":1}`)
		require.Regexp(t, `(?s)line 2 was not applied.*1 would be created, 0 replaced, 0 unchanged, 1 kept`, siloctl(exitHealthy, "import", valid, "--check"))
		siloctl(exitHealthy, "import", valid, "--check", "--progress", filepath.Join(t.TempDir(), "missing", "progress"))
		require.Contains(t, siloctl(exitHealthy, "import", valid, "--check", "--create"), "2 states can be imported")

		siloctl(exitHealthy, "import", fileWith(t, "ads.csv", "key,value\na,Rioja"), "--kind", "ads", "--entries", "--check")
		require.Equal(t, before, exportOf(t, siloctl, "all.jsonl"))
	})
}

func TestAnEntryThatPassesTheCheckIsStored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, siloctl := adsAndBank(t)
		const largest = smallMessage + 26<<10 - 7 // with the key, and the framing of both
		for size, code := range map[int]int{largest: exitHealthy, largest + 1: exitUnhealthy} {
			table := fileWith(t, "ads.csv", "key,value\na,"+strings.Repeat("x", size))
			siloctl(code, "import", table, "--kind", "ads", "--entries", "--overwrite", "--check")
			siloctl(code, "import", table, "--kind", "ads", "--entries", "--overwrite")
		}
	})
}

func TestEntriesAreEditedBesideTheApplication(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := adsAndBank(t)
		ads := adcounter.Ads.On(s)
		entries := func(code int, kind, table string, flags ...string) string {
			return siloctl(code, append([]string{"import", fileWith(t, "in.csv", table), "--kind", kind, "--entries"}, flags...)...)
		}
		require.Contains(t, entries(exitHealthy, "ads", exportOf(t, siloctl, "none", "--kind", "ads", "--entries")), "0 rows")
		require.Contains(t, entries(exitHealthy, "ads", "Ads\nValue;Key\nRioja;a\nCava;b\n=1+1;c\nPort;d\nSekt;e\n"), "5 rows: 5 created")
		table := exportOf(t, siloctl, "ads.csv", "--kind", "ads", "--entries")
		require.Regexp(t, `^\x{feff}key,value,tag\na,Rioja,r\w+\nb,Cava,r\w+\nc,'=1\+1,r\w+\n`, table)

		require.NoError(t, ads.Set(t.Context(), "b", "Crémant"))
		require.NoError(t, ads.Remove(t.Context(), "d"))
		require.NoError(t, ads.Set(t.Context(), "f", "Tokaji"))
		edited := strings.NewReplacer("Rioja", "Rueda", "Cava", "Prosecco").Replace(table) + "g,Soave\n"
		require.Regexp(t, `(?s)line 3 was not applied.*line 5 was not applied.*1 created, 1 replaced, 2 unchanged, 2 kept`,
			entries(exitUnhealthy, "ads", edited))
		require.Contains(t, siloctl(exitHealthy, "get", "ads"), `[{"key":"a","value":"Rueda"},{"key":"b","value":"Crémant"},{"key":"c","value":"=1+1"},`+
			`{"key":"e","value":"Sekt"},{"key":"f","value":"Tokaji"},{"key":"g","value":"Soave"}]`)
		require.Contains(t, entries(exitHealthy, "ads", edited, "--overwrite"), "1 created, 1 replaced, 4 unchanged")

		require.Contains(t, entries(exitHealthy, "contracts", "Bounded,AD\nyes,a\nno,\n"), "2 created")
		set := exportOf(t, siloctl, "contracts.csv", "--kind", "contracts", "--entries")
		require.Regexp(t, `^\x{feff}ad,bounded,tag\n,false,r\w+\na,true,r\w+\n$`, set)
		require.Contains(t, entries(exitHealthy, "contracts", set), "2 unchanged")

		require.Contains(t, entries(exitUnhealthy, "ads", "key,value\nx,1\n x ,2\n"), `line 3: line 2 has the entry "x" too`)
		require.Contains(t, entries(exitUnhealthy, "ads", exportOf(t, siloctl, "whole.csv", "--kind", "ads"), "--create"),
			"is not from an export with --entries")
		require.Contains(t, siloctl(exitUnhealthy, "import", fileWith(t, "ads.csv", table), "--kind", "ads"), "give --entries")
		require.Contains(t, entries(exitUnhealthy, "ordered", table), "is not a map or set")
		require.Contains(t, siloctl(exitUnhealthy, "export", "-", "--kind", "Account", "--entries"), "is not a map or set")
		siloctl(exitUsage, "import", fileWith(t, "ads.csv", table), "--entries")
	})
}

func TestAnImportWritesOnlyTheFieldsThatDiffer(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"entries.csv": {"--entries"}, "whole.csv": nil, "whole.jsonl": nil} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				s, siloctl := siloWith(t, silo.Config{Grains: shopping.Grains(), Network: silo.NewNetwork()})
				items := shopping.Items.On(s)
				for id, text := range map[string]string{"a": "milk", "b": "tea", "c": "milk"} {
					require.NoError(t, items.Set(ctx, id, shopping.Item{Text: text, Author: "ada"}))
				}

				require.NoError(t, items.Update(ctx, "c", func(item *shopping.Item) { item.HasPhoto = true }))
				flags = append(flags, "--kind", "items")
				edited := strings.ReplaceAll(exportOf(t, siloctl, name, flags...), "milk", "")
				want := map[string]shopping.Item{"a": {Author: "ada", Done: true}, "b": {Text: "tea", Author: "ada"}, "c": {Author: "ada", HasPhoto: true}}
				if name == "entries.csv" {
					edited = edited + "d,salt,bob,false,false\n"
					want["d"] = shopping.Item{Text: "salt", Author: "bob"}
				} else {
					edited = strings.ReplaceAll(edited, `"b"`, `"d"`)
					want["d"] = want["b"]
					delete(want, "b")
				}

				// This update has read its record before the import, as that of an offline device has.
				require.NoError(t, items.Update(ctx, "a", func(item *shopping.Item) {
					item.Done = true
					siloctl(exitHealthy, append([]string{"import", fileWith(t, name, edited), "--variables"}, flags...)...)
				}))

				all, err := items.All(ctx)
				require.NoError(t, err)
				require.Equal(t, want, maps.Collect(all))
				require.Contains(t, siloctl(exitHealthy, "get", "items"), `{"key":"a","value":{"text":"","author":"ada","done":true,"hasPhoto":false}}`)
			})
		})
	}
}

func TestRegistersAreImportedWithAColumnPerField(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, siloctl := siloWith(t, silo.Config{Grains: org.Grains(nil), Network: silo.NewNetwork()})
		profiles := func(code int, table string, flags ...string) string {
			return siloctl(code, append([]string{"import", fileWith(t, "in.csv", table), "--kind", "profiles"}, flags...)...)
		}
		require.Contains(t, profiles(exitHealthy, "id,Email,name\n7,ada@example.org,Ada\n", "--key-column", "id"), "1 created")
		require.Contains(t, siloctl(exitHealthy, "get", "profiles", "7"), `{"name":"Ada","email":"ada@example.org"}`)

		exported := exportOf(t, siloctl, "out.csv", "--kind", "profiles")
		require.Contains(t, exported, "key,value,tag\n")
		require.Contains(t, profiles(exitHealthy, strings.Replace(exported, "Ada", "Ida", 1)), "1 replaced")

		require.Contains(t, profiles(exitUnhealthy, "key,name,town\n8,Bob,Graz\n"), "The fields are name, email")
		require.Contains(t, profiles(exitUnhealthy, "key,name\n7,Eve\n", "--overwrite"), "Nothing was stored")
	})
}
