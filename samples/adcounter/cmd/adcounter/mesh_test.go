package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "--node" {
		main()
	}
	os.Exit(m.Run())
}

func TestPhonesAsProcessesOnAMesh(t *testing.T) {
	t.Parallel()

	var stdout, stderr bytes.Buffer
	dir := t.TempDir()
	require.Zero(t, run(t.Context(), []string{"--mesh", "4", "--impressions", "20,40", "--out", dir}, &stdout, &stderr), &stderr)
	require.Contains(t, stdout.String(), "4 phones have withdrawn all advertisements")
	require.FileExists(t, filepath.Join(dir, "mesh-divergence.png"))
}
