package compat

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// siloctl recover reads the directories of earlier releases, and the new cluster goes on with their sagas, reminders and durable
// calls. The other formats have devices or regions, which rightly notice that the cluster is a new one.
func TestStoredDirectoriesCanBeRecovered(t *testing.T) {
	t.Parallel()
	siloctl := filepath.Join(t.TempDir(), "siloctl")
	require.NoError(t, child.Build(t.Context(), "../..", "./cluster/siloctl", siloctl, "-ldflags=-w"))

	for format, silos := range map[string][]string{"1": {"."}, "3": {"."}, "5": {"ledgers-0", "ledgers-2"}, "7": {"house"}, "7b": {"."}} {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()

			dir := filepath.Join(t.TempDir(), "data")
			unpack(t, filepath.Join("testdata", fmt.Sprint("format", format), "directory.tar.gz"), dir)

			for _, name := range silos {
				dataDir := filepath.Join(dir, name)
				survivor := filepath.Join(t.TempDir(), "survivor")
				require.NoError(t, os.Rename(dataDir, survivor))

				_, err := child.Run(ctx, ".", siloctl, "recover", survivor, "--to", dataDir, "--yes")
				require.NoError(t, err)
			}

			require.NoError(t, programs[format](ctx, dir))
		})
	}
}
