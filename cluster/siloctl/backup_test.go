package main

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestBackupWithABase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, siloctl := bankWith(t)
		dir := t.TempDir()
		monday := filepath.Join(dir, "monday")
		tuesday := filepath.Join(dir, "tuesday")
		require.Contains(t, siloctl(exitUnhealthy, "backup", tuesday, "--base", monday), "take a full backup")

		siloctl(exitHealthy, "put", "Account", "ada", "5", "--if", "none")
		siloctl(exitHealthy, "backup", monday)
		siloctl(exitHealthy, "put", "Account", "bob", "7", "--if", "none")
		siloctl(exitHealthy, "backup", tuesday, "--base", monday)
		require.Contains(t, siloctl(exitHealthy, "verify", tuesday), "bytes of changes to its base ../monday")
		require.Regexp(t, `ada,5,\w+\nbob,7,`, siloctl(exitHealthy, "export", "-", "--backup", tuesday, "--kind", "Account", "--format", "csv"))

		siloctl(exitHealthy, "restore", tuesday, t.TempDir())
		require.NoError(t, os.RemoveAll(monday))
		require.Contains(t, siloctl(exitUnhealthy, "restore", tuesday, t.TempDir()), "monday holds no backup: put the base there")
	})
}

// Commands that ask no silo accept the flags of those that do, before and after their arguments.
func TestFlagsOfLocalCommands(t *testing.T) {
	t.Parallel()

	dir := filepath.Join(t.TempDir(), "none")
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"verify", "--silos", "a:1", dir, "--ca", "ca.pem", "--cert", "ops.pem", "--key", "ops.key"}, exitUnhealthy, "holds no backup"},
		{[]string{"restore", dir, "--secret-file", "s", filepath.Join(t.TempDir(), "data")}, exitUnhealthy, "holds no backup"},
		{[]string{"verify", dir, "--ca", "ca.pem", dir}, exitUsage, "takes DIR, and was given 2"},
		{[]string{"restore", dir}, exitUsage, "takes DIR DATADIR, and was given 1"},
		{[]string{"verify", dir, "--quick"}, exitUsage, "not defined: -quick"},
	} {
		got := run(t, nil, c.args...)
		require.Equal(t, c.code, got.code, "%q: %s", c.args, got.stderr)
		require.Contains(t, got.stderr, c.want)
		require.Empty(t, got.stdout)
	}

	got := run(t, nil, "verify", dir, "--json")
	require.Equal(t, exitUnhealthy, got.code)
	require.Contains(t, got.stdout, `"done": false`)
}
