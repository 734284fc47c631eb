package schemas

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Tend decodes all schemas when it wakes, and some records of the silos are written for each request.
func TestOnlyWhatTheCopyHasWakesTend(t *testing.T) {
	t.Parallel()
	wakes := func(writes ...commit.Write) bool {
		j := &Judge{changed: make(chan struct{}, 1)}
		j.NoteWrites(writes)
		return len(j.changed) > 0
	}
	require.True(t, wakes(), "a restore")
	require.True(t, wakes(commit.Write{Key: builds.Key}))
	require.True(t, wakes(commit.Write{Key: backfill.Key("shop.Account", wire.PartSchema{Number: 1})}))
	for _, kind := range []string{"martinelli.idempotency", "martinelli.global-writes", "martinelli.deadletters"} {
		require.False(t, wakes(commit.Write{Key: commit.StateKey{Grain: wire.NewID(kind, "7"), State: wire.PlaceState}}), kind)
	}
}
