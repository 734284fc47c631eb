package records

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Two versions may have the same JSON with another meaning, such as euros and cents.
func TestARepairHasTheVersionThatGetShows(t *testing.T) {
	t.Parallel()

	versions := []string{"int64", "int64"}
	var described schema.Kind
	described.Name, described.Is = "saga:buy", wire.IsSaga
	described.Parts = []wire.PartSchema{{Is: wire.IsData, Types: versions}, {Is: wire.IsSignal, Name: "tip", Types: versions}}
	var run []byte
	d := Reader{Catalog: &Catalog{map[string]*Kind{"saga:buy": NewKind(described)}}}
	d.Ask = func(context.Context, string, string, string, Request) (Reply, error) {
		return Reply{Values: [][]byte{run}}, nil
	}

	encode := func(signal string) []byte {
		b, err := d.EncodeRepair(t.Context(), "buy", "1", signal, []byte("5"))
		require.NoError(t, err)
		return b
	}

	first, second := wire.PutInt(nil, 5), encode("tip")
	require.EqualValues(t, 2, wire.VersionOf(second), "a signal that was not sent has the present version")

	for _, stored := range [][2][]byte{{first, second}, {second, first}} {
		run = wire.AppendBytes(wire.AppendBytes(nil, 12, stored[0]), 13, wire.AppendBytes(wire.AppendString(nil, 1, "tip"), 2, stored[1]))
		require.Equal(t, stored, [2][]byte{encode(""), encode("tip")})
	}
}
