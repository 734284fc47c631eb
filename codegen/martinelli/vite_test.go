package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyAViteWithALockIsToldToBypassIt(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	require.Empty(t, viteLockFlags(dir))

	cli := filepath.Join(dir, "node_modules/vite/dist/node/cli.js")
	require.NoError(t, os.MkdirAll(filepath.Dir(cli), 0o700))
	require.NoError(t, os.WriteFile(cli, []byte(`cli.option("--strictPort")`), 0o600))
	require.Empty(t, viteLockFlags(dir))

	require.NoError(t, os.WriteFile(cli, []byte(`cli.option("--bypass-lock")`), 0o600))
	require.Equal(t, []string{"--bypass-lock"}, viteLockFlags(dir))
}
