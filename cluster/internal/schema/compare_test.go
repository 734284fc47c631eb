package schema

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// till is a kind with a recursive state and a durable method.
func till(change func(k *Kind)) Kind {
	k := Kind{
		KindSchema: wire.KindSchema{Name: "shop.Till", Is: wire.IsGrain, Key: "(string string)", KeyFields: []string{"Shop", "Desk"}, Parts: []wire.PartSchema{
			{Is: wire.IsState, Number: 1, Name: "sale", Types: []string{"Sale"}},
			{Is: wire.IsCall, Number: 1, Name: "Refund", Types: []string{"(int64)"}},
			{Is: wire.IsMethod, Number: 2, Name: "Total"},
		}},
		Types: map[string]wire.TypeSchema{
			"Sale": {Class: "struct", Fields: []wire.FieldSchema{
				{Number: 1, Name: "Cents", Type: "int32"}, {Number: 2, Name: "Tax", Type: "int32"}, {Number: 3, Name: "Parts", Type: "[]Sale"},
			}},
			"[]Sale":  {Class: "slice", Of: []string{"Sale"}},
			"(int64)": {Class: "arguments", Of: []string{"int64"}},
		},
	}

	change(&k)
	return k
}

func same(*Kind) {}

func field(k *Kind, i int) *wire.FieldSchema { return &k.Types["Sale"].Fields[i] }

// versions gives the state more versions, which all are texts.
func versions(back uint32, types ...string) func(*Kind) {
	return func(k *Kind) { k.Parts[0].Types, k.Parts[0].Back = types, back }
}

func TestCompare(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		stored, now func(*Kind)
		class       Class
		text        string
	}{
		"the same":        {same, same, 0, ""},
		"a wider integer": {same, func(k *Kind) { field(k, 0).Type = "int64" }, 0, ""},
		"a field under another number": {
			same,
			func(k *Kind) { field(k, 1).Number = 4 },
			Misreads,
			"Sale.Tax in grains.State sale of shop.Till is stored under number 2",
		},
		"a field that was dropped and added again": {same, func(k *Kind) { field(k, 1).Number, field(k, 1).Retired = 4, []uint32{2} }, 0, ""},
		"a state under another number": {
			same,
			func(k *Kind) { k.Parts[0].Number = 2 },
			Misreads,
			"is stored under number 1, and this build has it under 2",
		},
		"a state that was dropped and added again": {same, func(k *Kind) { k.Parts[0].Number, k.Parts[0].Retired = 2, []uint32{1} }, Lacks, "this build lacks"},
		"a renamed field": {same, func(k *Kind) {
			*field(k, 0) = wire.FieldSchema{Number: 1, Name: "Net", Type: "int32", Was: []string{"Cents"}}
		}, 0, ""},
		"before a rename":     {func(k *Kind) { k.Parts[0].Name, k.Parts[0].Was = "last", []string{"sale"} }, same, 0, ""},
		"another field":       {same, func(k *Kind) { *field(k, 1) = wire.FieldSchema{Number: 4, Name: "Note", Type: "string"} }, 0, ""},
		"another method":      {same, func(k *Kind) { k.Parts[2].Name = "Sum" }, 0, ""},
		"a migration":         {same, versions(0, "Sale", "string"), 0, ""},
		"with a way back":     {versions(1, "Sale", "string"), same, 0, ""},
		"a foreign rename":    {func(k *Kind) { k.Lineage = 7 }, func(k *Kind) { k.Lineage, k.Parts[1].Name = 7, "PayBack" }, 0, ""},
		"a foreign lock file": {func(k *Kind) { k.Lineage = 7 }, func(k *Kind) { k.Lineage, k.Parts[1].Name = 8, "Charge" }, Misreads, "is stored as Refund"},
		"a narrower integer": {
			same,
			func(k *Kind) { field(k, 0).Type = "int16" },
			Narrows,
			"field Sale.Cents in grains.State sale of shop.Till is stored as int32, and this build reads it as int16",
		},
		"another sign":  {same, func(k *Kind) { field(k, 0).Type = "uint32" }, Misreads, "is stored as int32, and this build reads it as uint32"},
		"another class": {same, func(k *Kind) { field(k, 2).Type = "Sale" }, Misreads, "is stored as []Sale, and this build reads it as Sale"},
		"another's number": {
			same,
			func(k *Kind) { field(k, 0).Name = "Tip" },
			Misreads,
			"field 1 of Sale in grains.State sale of shop.Till is stored as Cents, but this build reads it as Tip",
		},
		"another's call": {
			same,
			func(k *Kind) { k.Parts[1].Name = "Charge" },
			Misreads,
			"stored call 1 of shop.Till is stored as Refund, but this build reads it as Charge",
		},
		"another form":        {same, func(k *Kind) { k.Parts[0].Is = wire.IsTxnState }, Misreads, "txn.State sale of shop.Till is stored as a grains.State"},
		"another key":         {same, func(k *Kind) { k.Key = "" }, Misreads, "is stored with keys of type (string string), and this build has no key"},
		"a reordered key":     {same, func(k *Kind) { k.KeyFields = []string{"Desk", "Shop"} }, Misreads, "in the order [Desk Shop]"},
		"another sort":        {same, func(k *Kind) { k.Is = wire.IsStream }, Misreads, "shop.Till is stored as a grain, and this build has a stream"},
		"without a way back":  {versions(0, "Sale", "string"), same, TooNew, "is stored in version 2, and this build reads only up to version 1"},
		"without a migration": {same, versions(0, "", "string"), Unconverted, "may be stored in version 1"},
		"without a state":     {same, func(k *Kind) { k.Parts = k.Parts[1:] }, Lacks, "this build lacks grains.State sale of shop.Till"},
	} {
		t.Run(name, func(t *testing.T) {
			stored, err := Decode(till(c.stored).Encode())
			require.NoError(t, err)
			require.Equal(t, till(c.stored).ID(), stored.ID())

			found := Compare(stored, till(c.now))
			if c.class == 0 {
				require.Empty(t, found)
				return
			}

			require.Len(t, found, 1)
			require.Equal(t, c.class, found[0].Class)
			require.Contains(t, found[0].Text, c.text)
		})
	}
}

func TestBeside(t *testing.T) {
	t.Parallel()

	first := till(same)
	second := till(versions(1, "Sale", "string"))
	third := till(versions(1, "Sale", "string", "bool"))
	require.Empty(t, Beside(&first, second))
	require.Empty(t, Beside(nil, second))
	require.Empty(t, Beside(&second, third))

	for _, running := range []*Kind{&first, nil} {
		found := Beside(running, third)
		require.Len(t, found, 1)
		require.Equal(t, "this build writes grains.State sale of shop.Till in version 2, and a running build reads only up to version 1", found[0].Text)
	}
}
