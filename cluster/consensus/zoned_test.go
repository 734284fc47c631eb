package consensus

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// Builds without zones refuse a store whose format is above 5.
func TestAZonedStoreIsRefusedByEarlierBuilds(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	after := func(change func(*Store) error) string {
		s, err := OpenStore(dir)
		require.NoError(t, err)
		require.NoError(t, change(s))
		require.NoError(t, s.Close())
		b, err := os.ReadFile(filepath.Join(dir, storeFile))
		require.NoError(t, err)

		return string(b)
	}
	require.Contains(t, after(func(s *Store) error { return s.SetZoned(true) }), `"format": 6,`)
	require.Contains(t, after(func(s *Store) error { return s.Require(3) }), `"format": 6,`)

	back := after(func(s *Store) error { return s.SetZoned(false) })
	require.Contains(t, back, `"format": 3,`)
	require.NotContains(t, back, "zoned")
}
