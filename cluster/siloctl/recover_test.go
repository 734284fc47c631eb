package main

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

func TestRecover(t *testing.T) {
	t.Parallel()
	golden(t, "help-recover", run(t, nil, "recover", "--help").stdout)

	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		// deposit runs a silo in a directory, and returns the balance after a deposit of 5.
		deposit := func(dir string, meanwhile func()) int64 {
			s, err := silo.Start(t.Context(), silo.Config{
				Grains: bank.Grains(), Network: silo.NewNetwork(), Advertise: "a:1", Join: "a:1", DataDir: dir, Logger: slog.New(slog.DiscardHandler),
			})
			require.NoError(t, err)

			balance, err := bank.GetAccount(s, "ada").Deposit(t.Context(), 5)
			require.NoError(t, err)

			meanwhile()
			require.NoError(t, s.Stop(context.Background()))

			return balance
		}
		fails := func(code int, want string, args ...string) {
			got := run(t, nil, append([]string{"recover"}, args...)...)
			require.Equal(t, code, got.code, "%q: %s", args, got.stderr)
			require.Contains(t, got.stderr, want)
		}

		old := filepath.Join(root, "old")
		other := filepath.Join(root, "other")
		twin := filepath.Join(root, "twin")
		next := filepath.Join(root, "next")

		deposit(old, func() { fails(exitUnhealthy, "stop its silo first", old) })
		deposit(other, func() {})
		require.NoError(t, os.CopyFS(twin, os.DirFS(old)))

		fails(exitUsage, "takes the data directories")
		fails(exitUsage, "also needs --to", old, "--yes")
		fails(exitUnhealthy, "is not a data directory", root)
		fails(exitUnhealthy, "named twice", old, old)
		fails(exitUnhealthy, "name only the newer one", old, twin)
		fails(exitUnhealthy, "directories of one cluster", old, other)
		fails(exitUnhealthy, "would change the survivor", old, "--to", filepath.Join(old, "next"), "--yes")
		fails(exitUnhealthy, "is not empty", old, "--to", other, "--yes")
		fails(exitUnhealthy, "add --yes", old, "--to", next)

		link := filepath.Join(root, "link")
		require.NoError(t, os.Symlink(filepath.Join(old, "variables"), link))
		fails(exitUnhealthy, "would change the survivor", old, "--to", filepath.Join(link, "next"), "--yes")

		require.NoError(t, os.Mkdir(backup.Pending(other), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(backup.Pending(other), "backup.json"), []byte("{}"), 0o600))
		fails(exitUnhealthy, "has not finished restoring", other)

		require.NoError(t, os.RemoveAll(filepath.Join(twin, "log", "raft")))
		fails(exitUnhealthy, "usable replica of ledger 0", twin, "--to", next, "--yes", "--partial")

		var out bytes.Buffer
		asked := program{stdin: strings.NewReader("no\n"), stdout: &out, stderr: &out, interactive: true}
		require.Equal(t, exitUnhealthy, asked.run(t.Context(), []string{"recover", old, "--to", next}))
		require.Regexp(t, `(?s)1 of 1 silos survive.*chosen.*Type yes.*nothing was done`, out.String())
		require.NoDirExists(t, next)

		got := run(t, nil, "recover", old, "--to", next, "--yes", "--json", "--ca", "ignored.pem")
		require.Equal(t, exitHealthy, got.code, got.stderr)

		var document recoverDocument
		require.NoError(t, json.Unmarshal([]byte(got.stdout), &document))
		require.Equal(t, next, document.DataDir)
		require.NotZero(t, document.Survivors[0].Replicas[0].Position)
		require.NotEmpty(t, document.Risks)

		require.EqualValues(t, 10, deposit(next, func() {}))
	})
}
