package records

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Ledger 0 is answered as by an earlier release, which ignores List.Scan. Ledger 1 returns values.
func TestAScanLoadsWhatAnEarlierReleaseOnlyLists(t *testing.T) {
	t.Parallel()

	var keys []string
	for i := range MostKeys + 10 {
		keys = append(keys, fmt.Sprintf("%05d", i))
	}
	value := wire.StringCodec[string]().Append(nil, "Ada")

	loads := 0
	ask := func(_ context.Context, _, _, _ string, r Request) (reply Reply, _ error) {
		if r.Load != nil {
			loads++
			return Reply{Values: [][]byte{value}}, nil
		}

		if r.List.Ledger == 1 {
			reply.Scanned = new(Scanned)
			for _, key := range keys[:3] {
				reply.Scanned.Keys = append(reply.Scanned.Keys, ScannedKey{Key: []byte(key + "b"), Numbers: []uint32{1}, Values: [][]byte{value}})
			}
			return reply, nil
		}

		from, _ := slices.BinarySearch(keys, string(r.List.From))
		for _, key := range keys[from:min(from+r.List.Limit, len(keys))] {
			reply.Keys = append(reply.Keys, []byte(key))
		}
		return reply, nil
	}

	name := wire.PartSchema{Is: wire.IsTxnState, Number: 1, Name: "name", Types: []string{"string"}}
	k := NewKind(schema.Kind{KindSchema: wire.KindSchema{Name: "shop.User", Is: wire.IsGrain, Key: "string", Parts: []wire.PartSchema{name}}})
	reader := Reader{Catalog: &Catalog{map[string]*Kind{k.Schema.Name: k}}, Ledgers: 1, Ask: ask}

	var found []string
	for item, err := range reader.Scan(t.Context(), k, "", "") {
		require.NoError(t, err)
		for r, err := range item.Records {
			require.NoError(t, err)
			require.Equal(t, `"Ada"`, string(r.Value))
			found = append(found, r.Key)
		}
	}

	require.Equal(t, slices.Sorted(slices.Values(append([]string{"00000b", "00001b", "00002b"}, keys...))), found)
	require.Equal(t, len(keys), loads)
}

func TestAScanReportsAStateThatNoSchemaDescribes(t *testing.T) {
	t.Parallel()

	ask := func(context.Context, string, string, string, Request) (Reply, error) {
		stored := ScannedKey{Key: []byte("ada"), Numbers: []uint32{7}, Values: [][]byte{[]byte("Ada")}}
		return Reply{Scanned: &Scanned{Keys: []ScannedKey{stored}}}, nil
	}
	k := NewKind(schema.Kind{KindSchema: wire.KindSchema{Name: "shop.User", Is: wire.IsGrain, Key: "string"}})
	reader := Reader{Catalog: &Catalog{map[string]*Kind{k.Schema.Name: k}}, Ask: ask}

	var problems []string
	for item, err := range reader.Scan(t.Context(), k, "", "") {
		require.NoError(t, err)
		for r, err := range item.Records {
			require.NoError(t, err)
			problems = append(problems, r.Problem)
		}
	}

	require.Equal(t, []string{errNoSchema.Error()}, problems)
}
