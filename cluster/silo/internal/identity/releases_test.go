package identity

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// ambiguous is how silos of 811117a and of 2c29b50 introduce themselves.
var ambiguous = introduction{Run: consensus.Run{Addr: "other:1", KnowsZones: true}}

func newCheck(t *testing.T) *releaseCheck {
	store, err := consensus.OpenStore(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return &releaseCheck{store: store, abortStart: func(error) {}}
}

func TestARollingUpgradeCannotSkipARelease(t *testing.T) {
	t.Parallel()
	c := newCheck(t)
	require.NoError(t, c.meet(ambiguous), "the membership is not known yet")
	require.Equal(t, &view.TooOld{Addr: "old:1"}, c.foundOldMember("old:1"))

	require.NoError(t, c.store.Require(view.Oldest))
	require.NoError(t, c.foundOldMember("old:1"), "the directory is newer than the view")
}

func TestAmbiguousSilosAreRefusedUntilTheUpgradeIsFinished(t *testing.T) {
	t.Parallel()
	for _, hasServed := range []bool{false, true} {
		c, aborted := newCheck(t), false
		c.hasServed, c.abortStart = hasServed, func(error) { aborted = true }
		var current introduction
		require.NoError(t, json.Unmarshal(identity{store: c.store}.Introduce().Run, &current))
		require.NoError(t, c.meet(current))
		if !hasServed {
			require.NoError(t, c.foundOldMember("old:1"), "all silos were stopped")
		}
		require.ErrorAs(t, c.meet(ambiguous), new(*view.TooOld))
		require.Equal(t, !hasServed, aborted)
		require.NoError(t, c.meet(current))

		require.NoError(t, c.store.Require(view.Oldest))
		require.NoError(t, c.meet(ambiguous), "a rollback to the previous release")
	}
}
