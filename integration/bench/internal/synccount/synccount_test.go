package synccount

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnUpdateCrossesEachLinkOfALineOnce(t *testing.T) {
	t.Parallel()

	const nodes, links = 3, 2
	line := network{overlay: overlay{{1}, {0, 2}, {1}}, seed: seed}
	theirs, err := sets.published(line, best)
	require.NoError(t, err)
	require.Equal(t, nodes*updates*links, theirs.entries)

	ours, err := sets.ours(line)
	require.NoError(t, err)
	require.Equal(t, theirs.entries, ours.entries)
}

func TestNodesThatDivergeHaveNoCount(t *testing.T) {
	t.Parallel()
	_, err := counters.ours(network{overlay: overlay{{1}, {0}, {}}, seed: seed})
	require.ErrorIs(t, err, errDiverged)
}

func TestABadOverlayIsRefused(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		`{"other": [[]]}`:   `no overlay "a"`,
		`{"a": [[1], []]}`:  "no link back",
		`{"a": [[7], [0]]}`: "neighbour 7",
		`{"a": `:            "unexpected end",
	} {
		file := filepath.Join(t.TempDir(), "overlays.json")
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		_, err := readOverlay(file, "a")
		require.ErrorContains(t, err, want)
	}
}
