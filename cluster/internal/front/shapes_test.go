package front

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

func TestAMigratedEntryLeavesAsItCame(t *testing.T) {
	t.Parallel()

	const typ = "crdt.Map[string, string]"
	table := transcode.New(&wire.Schema{
		Package: "test",
		Kinds:   []wire.KindSchema{{Name: "notes", Is: wire.IsVariable, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{typ, typ}}}}},
		Types:   map[string]wire.TypeSchema{typ: {Class: "Map", Of: []string{"string", "string"}}},
	})

	text := wire.StringCodec[string]()
	calls := 0
	encoded := func(s string) string { return string(text.Append(nil, s)) }
	migration := &wire.VariableValues{Recode: func([]byte) ([]byte, error) { // It has another result at each call.
		calls++
		return wire.Layered(2, text.Append(nil, fmt.Sprint(calls))), nil
	}}

	c := newContents()
	join := Map.open(&variable{types: table.Kind("notes").Value.Through(migration).Of}, &c)

	m := crdt.NewRegisterMap(verbatim, verbatim)
	key := encoded("k")
	for _, step := range []struct {
		delta *crdt.RegisterMap[string, string]
		want  string
	}{
		{m.Set(1, 1, key, encoded("a")), `[{"key":"k","value":"1"}]`},
		{m.Set(2, 1, key, encoded("a")), `[{"key":"k","value":"1"}]`},
		{m.Set(3, 1, key, encoded("b")), `[{"key":"k","value":"2"}]`},
		{m.Remove(4, 1, key), `[]`},
	} {
		require.NoError(t, join(step.delta.Append(nil, verbatim, verbatim)))
		require.Equal(t, step.want, string(c.all()))
	}
}
