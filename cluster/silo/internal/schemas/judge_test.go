package schemas

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Tend decodes all schemas when it wakes, and some of the silos' own records are written for each request.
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

// The ledger asks Ran whether it must halt at a field that this build lacks. If it went on, it would differ from the other replicas.
func TestRanHasTheRecordThatTheLedgerHasJustApplied(t *testing.T) {
	t.Parallel()

	cards := schema.Kind{KindSchema: wire.KindSchema{Name: "cards", Is: wire.IsVariable}}
	record := builds.Record{Serial: 1, Kinds: map[string]builds.History{"cards": {Schemas: []string{cards.ID()}}}}
	for _, entered := range []bool{false, true} {
		j := New(Config{})
		ledger := commit.NewLedger(commit.Config{})
		j.registered.Store(entered)
		ledger.WatchWrites(j.NoteWrites)

		ledger.Apply(1, commit.EncodeEntry(commit.Register{}, commit.Decision{
			Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: 1}, N: 1},
			Reads:   []commit.Read{{Key: builds.SchemaKey(cards.ID())}, {Key: builds.Key}},
			Writes:  []commit.Write{{Key: builds.SchemaKey(cards.ID()), Value: cards.Encode()}, {Key: builds.Key, Value: record.Encode()}},
		}))

		require.NoError(t, j.ByLedger(ledger))
		require.Equal(t, []schema.Kind{cards}, j.Ran("cards"), "entered: %v", entered)
	}
}
