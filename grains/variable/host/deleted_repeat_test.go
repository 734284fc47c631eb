package host

import (
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The ledger may report a deletion again, even after an erasure has replaced the store's files.
func TestARepeatedDeletionDoesNotWriteTheKey(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	h := w.startAll()[0]
	id := wire.NewID("test.Bags", "erased key")
	require.NoError(t, h.Mutate(t.Context(), id, add("x")))
	require.NoError(t, h.Drop(id))
	require.NoError(t, h.Durable(t.Context()))
	before := countInWAL(t, w.nodes[0].mem, h.cfg.Dir, id.Key())
	require.Positive(t, before)

	require.NoError(t, h.Drop(id))
	require.NoError(t, h.Durable(t.Context()))

	require.Equal(t, before, countInWAL(t, w.nodes[0].mem, h.cfg.Dir, id.Key()))
	require.True(t, h.IsDeleted(id))
}

// countInWAL returns how often a text occurs in the write-ahead log of the store in dir.
func countInWAL(t *testing.T, fs vfs.FS, dir, text string) (count int) {
	names, err := fs.List(dir)
	require.NoError(t, err)

	for _, name := range names {
		if !strings.HasSuffix(name, ".log") {
			continue
		}

		file, err := fs.Open(fs.PathJoin(dir, name))
		require.NoError(t, err)
		content, err := io.ReadAll(file)
		require.NoError(t, err)
		require.NoError(t, file.Close())

		count += strings.Count(string(content), text)
	}

	return count
}
