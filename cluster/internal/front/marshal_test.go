package front

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// What needs silos is tested in integration/internal/web/site.

// ownJSON is a state with a MarshalJSON of its own.
type ownJSON struct {
	wire.Object
	text string
}

func (o ownJSON) Typed() any                   { return o }
func (o ownJSON) MarshalJSON() ([]byte, error) { return []byte(o.text), nil }

var graph = &transcode.Type{Name: "Graph", Class: transcode.Lattice, Lattice: "Graph"}

func TestReadOnlyLatticesQuoteLargeIntegers(t *testing.T) {
	const kept = `[9007199254740991,-9007199254740991,0.12345678901234567,12345678901234567e-3,"\" 9007199254740993",true]`
	for text, want := range map[string]string{
		kept:               kept,
		`9007199254740992`: `"9007199254740992"`,
		`{"\\":[-9007199254740993,18446744073709551616]}`: `{"\\":["-9007199254740993","18446744073709551616"]}`,
		"[1,\r\n2]": "[1,2]",
	} {
		json, err := new(variable).marshal(graph, ownJSON{text: text})
		require.NoError(t, err)
		require.Equal(t, want, string(json))
	}
}

func TestReadOnlyLatticesShowNoHiddenPart(t *testing.T) {
	fields := []transcode.Field{{Name: "roads", Type: graph}, {Name: transcode.Hidden, Type: graph}}
	atlas := &transcode.Type{Class: transcode.Lattice, Lattice: structOfLattices, Fields: fields}
	pair := &transcode.Type{Name: "Pair", Class: transcode.Lattice, Lattice: "Pair", Of: []*transcode.Type{graph, atlas}}
	for _, root := range []*transcode.Type{atlas, pair} {
		_, err := (&variable{id: wire.NewID("atlas", "")}).marshal(root, ownJSON{text: "{}"})
		require.ErrorContains(t, err, "cannot leave fields out of variable atlas")
	}
}
