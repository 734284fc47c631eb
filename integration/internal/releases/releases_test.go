package releases

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSourceHasTheProgramsOfThisCheckout(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("XDG_CACHE_HOME does not move the user's cache on this system")
	}

	t.Setenv("XDG_CACHE_HOME", t.TempDir())

	// A commit that is in the cache is not unpacked again, so the test needs no history.
	const commit, folder, file = "0000000", "integration/internal/stats", "integration/internal/child/doc.go"
	cache, err := cacheFolder()
	require.NoError(t, err)

	cached := filepath.Join(cache, "source-"+commit)
	stale := filepath.Join(cached, folder, "stale.go")
	require.NoError(t, os.MkdirAll(filepath.Dir(stale), 0o755))
	require.NoError(t, os.WriteFile(stale, nil, 0o644))

	source, err := Source(t.Context(), commit, folder, file)
	require.NoError(t, err)

	require.Equal(t, cached, source)
	require.NoFileExists(t, stale)
	require.FileExists(t, filepath.Join(source, folder, "stats.go"))
	require.FileExists(t, filepath.Join(source, file))
	require.NoFileExists(t, filepath.Join(source, filepath.Dir(file), "child.go"))
}
