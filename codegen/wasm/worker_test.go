package wasm

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests in cluster/web/test/browser build such a worker, and run it.
func TestAWorkerHasOnlyTheTypesOfItsApplication(t *testing.T) {
	const things = "github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
	app, err := findApplication(t.Context(), []string{"errors", things}, nil)
	require.NoError(t, err)
	require.Equal(t, []string{things}, app.Packages)
	require.Equal(t, []string{"Set", "Map", "Counter"}, app.Types)
}

func TestPackagesThatMakeNoWorker(t *testing.T) {
	require.ErrorContains(t, BuildWorker(t.Context(), []string{"errors"}, t.TempDir()), "has no generated Shared()")
	require.ErrorContains(t, BuildWorker(t.Context(), []string{"./missing"}, t.TempDir()), "find ./missing")
	for name, advice := range map[string]string{"main": "a package of their own", "old": "run go generate"} {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "grain_gen.go"), []byte("package "+name+"\nfunc Shared() {}"), 0o600))
		require.ErrorContains(t, new(application).add(listed{Name: name, Dir: dir}), advice)
	}
}
