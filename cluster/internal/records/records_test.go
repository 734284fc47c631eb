package records

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func kindOf(name string, is wire.Sort, part wire.PartSchema, types map[string]wire.TypeSchema) *Kind {
	return NewKind(schema.Kind{KindSchema: wire.KindSchema{Name: name, Is: is, Key: "string", Parts: []wire.PartSchema{part}}, Types: types})
}

func TestMapsAreShownInOneOrder(t *testing.T) {
	t.Parallel()

	k := kindOf("a.Shelf", wire.IsGrain, wire.PartSchema{Is: wire.IsTxnState, Number: 1, Name: "s", Types: []string{"S"}}, map[string]wire.TypeSchema{
		"S":      {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Z", Type: "list"}, {Number: 2, Name: "A", Type: "twice"}}},
		"list":   {Class: "slice", Of: []string{"once"}},
		"once":   {Class: "pointer", Of: []string{"byText"}},
		"twice":  {Class: "pointer", Of: []string{"once"}},
		"byText": {Class: "map", Of: []string{"string", "byBool"}},
		"byBool": {Class: "map", Of: []string{"bool", "int64"}},
	})

	const mixed, ordered = `{"y":[{"key":true,"value":1},{"key":false,"value":2}],"x":[]}`, `{"x":[],"y":[{"key":false,"value":2},{"key":true,"value":1}]}`
	e, err := k.Encode(Record{Value: []byte(`{"z":[` + mixed + `,{}],"a":[` + mixed + `]}`)})
	require.NoError(t, err)
	rendered, err := e.Part.toJSON(e.Value)
	require.NoError(t, err)
	require.Equal(t, `{"z":[`+ordered+`,{}],"a":[`+ordered+`]}`, string(rendered))
}

func TestAValueWithoutASchemaKeepsItsBytes(t *testing.T) {
	t.Parallel()

	show := func(kind string, state uint32) []Record {
		return new(Catalog).Show(commit.StateKey{Grain: wire.NewID(kind, "k"), State: state}, []byte{8, 1})
	}
	require.Equal(t, []Record{{Kind: "a.Old", Key: "k", Is: IsUnknown, State: "#2", Problem: errNoSchema.Error(), Encoded: []byte{8, 1}}}, show("a.Old", 2))
	require.Empty(t, show("a.Old", commit.SlotState))
	require.Empty(t, show("martinelli.peers", 2))
}

// Replicas differ while a backup is taken, and the ledger may have changes that none has.
func TestThePiecesOfAVariableAreJoined(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	w, err := backup.Create(dir)
	require.NoError(t, err)
	snapshot := commit.NewLedger(commit.Config{}).Snapshot()
	defer snapshot.Release()

	require.NoError(t, w.Write(backup.Ledger, snapshot.Write))
	require.NoError(t, w.Write(backup.Variables, func(to io.Writer) error {
		var all []byte
		for at, key := range []string{"b", "b", "c", "d", "b", "a", "d"} {
			all = backup.AppendRecord(all, wire.NewID("n", key), new(crdt.Counter).Add(crdt.Actor(at+1), 1<<at).Append(nil))
		}

		_, err := to.Write(all)
		return err
	}))

	require.NoError(t, w.Finish(backup.Manifest{}))

	b, err := OpenBackup(dir)
	require.NoError(t, err)
	b.Catalog.kinds["n"] = kindOf("n", wire.IsVariable, wire.PartSchema{Is: wire.IsValue, Types: []string{"c"}},
		map[string]wire.TypeSchema{"c": {Class: "Counter"}})

	var got []string
	for r, err := range b.Records(func(string) bool { return true }) {
		require.NoError(t, err)
		got = append(got, r.Key+"="+string(r.Value))
	}

	require.Equal(t, []string{"b=19", "c=4", "d=72", "a=32"}, got)
}

// orders has a state with a list of lines, which have some of the fields item and count.
func orders(fields int) *Kind {
	line := []wire.FieldSchema{{Number: 1, Name: "Item", Type: "string"}, {Number: 2, Name: "Count", Type: "int64"}}
	return kindOf("a.Order", wire.IsGrain, wire.PartSchema{Is: wire.IsTxnState, Number: 1, Name: "s", Types: []string{"S"}}, map[string]wire.TypeSchema{
		"S":     {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Lines", Type: "lines"}, {Number: 2, Name: "Gifts", Type: "gifts"}}},
		"lines": {Class: "slice", Of: []string{"Line"}},
		"gifts": {Class: "map", Of: []string{"string", "maybe"}},
		"maybe": {Class: "pointer", Of: []string{"Line"}},
		"Line":  {Class: "struct", Fields: line[:fields]},
	})
}

func TestWhatJSONLacksIsFoundAtAnyDepth(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		` {"lines":[{"item":"a","count":1}],"gifts":{"x":null}}`: "",
		`{"lines":null,"gifts":null}`:                            "",
		`{"lines":[{}]}`:                                         "value.lines.0.item, value.lines.0.count, value.gifts",
		`{"lines":[]}`:                                           "value.gifts",
		`{"lines":[{"item":"a"}],"gifts":{}}`:                    "value.lines.0.count",
		`{"lines":[{"item":"a","count":null}],"gifts":{}}`:       "value.lines.0.count",
		`{"lines":[],"gifts":{"x":{"count":1}}}`:                 "value.gifts.x.item",
	} {
		e, err := orders(2).Encode(Record{Value: []byte(value)})
		require.NoError(t, err)
		require.Equal(t, want, e.Lacks, value)
	}
}

func TestFieldsOfAnotherBuildAreNotLostUnasked(t *testing.T) {
	t.Parallel()
	stored, err := orders(2).Encode(Record{Value: []byte(`{"lines":[{"item":"a","count":1}]}`)})
	require.NoError(t, err)
	e, err := orders(1).Encode(Record{Value: []byte(`{"lines":[{"item":"b"}],"gifts":{}}`)})
	require.NoError(t, err)
	rendered := e.Part.render(Record{}, stored.Value)
	require.JSONEq(t, `{"lines":[{"item":"a"}],"gifts":{}}`, string(rendered.Value))
	require.Equal(t, stored.Value, rendered.Encoded)

	_, err = Rule{Overwrite: true}.Judge(e, TagOf(stored.Value), stored.Value, true)
	require.ErrorIs(t, err, errDropsFields)
	outcome, err := Rule{DropUnknown: true}.Judge(e, TagOf(stored.Value), stored.Value, true)
	require.NoError(t, err)
	require.Equal(t, Replaced, outcome)
}

func TestAStreamIsNamedAsOne(t *testing.T) {
	t.Parallel()

	c := &Catalog{map[string]*Kind{"sales": kindOf("sales", wire.IsStream, wire.PartSchema{}, nil)}}
	for _, name := range []string{"sales", "stream:sales", "Sales"} {
		_, err := c.Find(name)
		require.ErrorContains(t, err, "siloctl erase stream:sales KEY")
	}

	_, err := c.Erasable("sales")
	require.NoError(t, err)
}
