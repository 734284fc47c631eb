package host

import (
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Deletions arrive by tag from a snapshot of the ledger, or from another region.
func TestADeletionByTagDoesNotWriteAPurgedKey(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	h := w.startAll()[0]
	for i := range 100 { // With many other variables, the table keeps a removed one in its lists.
		require.NoError(t, h.Mutate(t.Context(), wire.NewID("test.Bags", strconv.Itoa(i)), add("x")))
	}

	erased := wire.NewID("test.Bags", "erased key")
	require.NoError(t, h.Mutate(t.Context(), erased, add("x")))
	require.NoError(t, h.Drop(erased))
	require.NoError(t, h.Durable(t.Context()))
	require.Positive(t, countInWAL(t, w.nodes[0].mem, h.cfg.Dir, erased.Key()))
	require.NoError(t, h.Purge(t.Context(), []wire.ID{erased}, "test.Records"))

	other := wire.NewID("test.Bags", "7")
	require.NoError(t, h.DropTagged([]commit.Tag{commit.TagOf(other)}))
	require.NoError(t, h.Durable(t.Context()))

	require.Zero(t, countInWAL(t, w.nodes[0].mem, h.cfg.Dir, erased.Key()))
	require.NotContains(t, h.Hashes("test.Bags"), other.Key())
	require.Len(t, h.Hashes("test.Bags"), 99)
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
