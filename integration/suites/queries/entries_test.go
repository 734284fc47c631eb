package queries

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

func TestEachMapAndSetIsImportedAsEntries(t *testing.T) {
	record := Record{
		Item: Item{Cents: math.MinInt64, Count: math.MaxUint64, Secret: "s"}, At: time.Date(2026, 5, 1, 0, 30, 0, 1, time.FixedZone("", 7200)), Rate: 0.1,
		Due: new(int32), Scores: map[string]int64{"a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "f": 6, "g": 7, "h": 8, "i": 9},
	}

	simulated(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		d := must(c.Operator().Data(t.Context()))
		require.NoError(t, Records.At(c, "a").Set(ctx, "full", record))
		require.NoError(t, Records.At(c, "a").Set(ctx, "empty", Record{}))
		require.NoError(t, Items.At(c, "a").Add(ctx, record.Item))
		require.NoError(t, Numbers.On(c).Add(ctx, 0, math.MaxInt64))
		require.NoError(t, Tags.On(c).Add(ctx, "", "tea"))

		settle()
		require.Contains(t, must(d.EntryColumns("records")), cluster.EntryColumn{
			Column:   cluster.Column{Path: []string{"value", "due"}, Type: "integer"},
			Optional: true,
		})

		require.Contains(t, must(d.EntryColumns("records")), cluster.EntryColumn{Column: cluster.Column{Path: []string{"value", "home"}, Type: "json"}})

		get := func(kind, key string) (whole cluster.Record) {
			for r, err := range d.Get(ctx, kind, key) {
				whole = must(r, err)
			}
			return whole
		}

		requireAll := func(want cluster.PutOutcome, all []cluster.Record, o cluster.PutOptions) {
			t.Helper()
			require.NotEmpty(t, all)
			for i, result := range must(d.Import(ctx, all, o)) {
				require.Equal(t, cluster.PutResult{Outcome: want, Tag: all[i].Tag}, result)
			}
		}

		for kind, key := range map[string]string{"records": "a", "items": "a", "numbers": "", "tags": ""} {
			whole := get(kind, key)
			entries := must(d.Entries(whole))
			requireAll(cluster.Unchanged, entries, cluster.PutOptions{})
			require.Equal(t, cluster.Unchanged, must(d.Import(ctx, []cluster.Record{whole}, cluster.PutOptions{}))[0].Outcome)

			if key == "" {
				continue
			}

			for i := range entries {
				entries[i].Key = "b"
			}

			requireAll(cluster.Created, entries, cluster.PutOptions{Create: true})
			require.Equal(t, entries, must(d.Entries(get(kind, "b"))))
		}

		require.True(t, must(Items.At(c, "b").Contains(ctx, record.Item)))

		whole := get("records", "a")
		whole.Value = []byte("[]")
		require.Equal(t, cluster.Replaced, must(d.Put(ctx, whole, cluster.PutOptions{})).Outcome, "the tag does not depend on the order of a Go map")
	})
}
