package versions

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestALedgerStopsAtAFieldThatOnlyOthersHave(t *testing.T) {
	t.Parallel()

	other := view.Member{
		Run: view.Run{ID: "other", Incarnation: 1}, State: view.Active, Voter: true, Addr: "other:7000",
		Versions: []view.Pair{{Name: fieldPairPrefix + "0", Value: fieldHash("cards", "/2") + fieldHash("cards", "/3")}},
	}

	table := view.Frozen(1, nil, other)
	cards := wire.NewID("cards", "ada")
	own := []string{"/2"}
	none := func(string) []schema.Kind { return nil }
	require.NoError(t, checkMissingFields(table, none, cards, own, []string{"/2"}))
	require.Equal(t, &commit.Unknown{Variable: "cards (field 3)"}, checkMissingFields(table, none, cards, own, []string{"/2", "/3"}))
	require.NoError(t, checkMissingFields(table, none, cards, own, []string{"/9"}), "an invented field would stop every silo")

	// A silo that was rolled back to an earlier build replays its log before it has a view.
	later := func(string) []schema.Kind {
		return []schema.Kind{{Types: map[string]wire.TypeSchema{"*Card": {Class: "lattice", Fields: []wire.FieldSchema{{Number: 2}, {Number: 3}}}}}}
	}
	require.Equal(t, &commit.Unknown{Variable: "cards (field 3)"}, checkMissingFields(nil, later, cards, own, []string{"/3"}))
	require.NoError(t, checkMissingFields(nil, later, cards, own, []string{"/9"}))
}
