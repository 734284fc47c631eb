package files

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// entriesOf returns a table of entries. A question mark after a type makes the column optional.
func entriesOf(family bool, columns ...string) Table {
	t := Table{Kind: "sales", State: cluster.StoredState{Is: "variable", Version: 1}, Family: family}
	for _, c := range tableOf(columns...).State.Columns {
		typ, optional := strings.CutSuffix(c.Type, "?")
		t.Entries = append(t.Entries, cluster.EntryColumn{Column: cluster.Column{Path: c.Path, Type: typ}, Optional: optional})
	}

	return t
}

func TestEntriesComeBackExactly(t *testing.T) {
	t.Parallel()

	table := entriesOf(true, "key.shop text", "key.n integer", "value.tag text", "value.key text",
		"value.to.town text", "value.note text?", "value.paid time?", "value.cents integer?", "value.lines json")

	all := []cluster.Record{
		{
			Key: "",
			Value: []byte(
				`{"key":{"shop":"","n":9223372036854775807},"value":{"tag":"@a","key":"null","to":{"town":" Köln"},"note":"","paid":"2026-03-29T01:00:00.5Z","cents":0,"lines":[]}}`),
		},
		{
			Key: "ada",
			Value: []byte(
				`{"key":{"shop":"Total","n":-1},"value":{"tag":"","key":"","to":{"town":""},"note":null,"paid":null,"cents":null,"lines":[{"a":1}]}}`),
		},
	}

	for i := range all {
		all[i].Kind = "sales"
		all[i].Is = "entry"
		all[i].Version = 1
		all[i].Tag = "r1"
	}

	file := written(t, table, all...)
	require.Equal(t, byteOrderMark+`variable,key.shop,key.n,value.tag,value.key,to.town,note,paid,cents,lines,tag
"'""""",,'9223372036854775807,'@a,null,' Köln,"'""""",2026-03-29T01:00:00.5Z,0,[],r1
ada,Total,-1,,,,,,,"[{""a"":1}]",r1
`, file)

	got, err := read(file, table, Spelling{}, "")
	require.NoError(t, err)
	require.Equal(t, all, got)
}

func TestAnyTextIsAnElementOrAnOptionalField(t *testing.T) {
	t.Parallel()
	pieces := rapid.SliceOfN(rapid.SampledFrom([]string{"'", `"`, "=", "\t", "Total", "value", "null", "\r", "\n", " ", ",", ";", "1", "\xff"}), 0, 4)
	rapid.Check(t, func(t *rapid.T) {
		text := string(transcode.AppendText(nil, strings.Join(pieces.Draw(t, "text"), "")))
		for value, table := range map[string]Table{
			`{"value":` + text + `}`:                    entriesOf(false, "value text"),
			`{"key":` + text + `,"value":` + text + `}`: entriesOf(false, "key text", "value text?"),
		} {
			want := cluster.Record{Kind: "sales", Is: "entry", Version: 1, Tag: "r1", Value: []byte(value)}
			got, err := read(written(t, table, want), table, Spelling{}, "")
			require.NoError(t, err)
			require.Equal(t, []cluster.Record{want}, got)
		}
	})
}

func TestNoNumberOrDateOfAnEntryIsGuessed(t *testing.T) {
	t.Parallel()
	const ambiguous, wrong = "may have decimals or thousands", "is not a plain"
	for _, c := range []struct {
		typ, cell string
		given     Spelling
		want      string
	}{
		{"number", "1,5", Spelling{}, ":1.5}"},
		{"number", "−1,5", Spelling{}, ":-1.5}"},
		{"number", "0,125", Spelling{}, ":0.125}"},
		{"number", "1,234.5", Spelling{}, ":1234.5}"},
		{"number", "-1.234,567", Spelling{}, ":-1234.567}"},
		{"number", "12\u202f345,5", Spelling{}, ":12345.5}"},
		{"number", "1'234.50", Spelling{}, ":1234.5}"},
		{"number", "1,500", Spelling{}, ambiguous},
		{"number", "1.500", Spelling{}, ambiguous},
		{"number?", "1.500", Spelling{}, ambiguous},
		{"json", "1.500", Spelling{}, ambiguous},
		{"number", "1,500", Spelling{Decimal: ","}, ":1.5}"},
		{"number", "1,500", Spelling{Decimal: "."}, ":1500}"},
		{"number", "1.234,5", Spelling{Decimal: "."}, wrong},
		{"number", "1,234,56", Spelling{}, wrong},
		{"number", "1,234.567,8", Spelling{}, wrong},
		{"number", "12,34.5", Spelling{}, wrong},
		{"integer", "9,007,199,254,740,993", Spelling{}, ":9007199254740993}"},
		{"integer", "1.234.567,00", Spelling{}, ":1234567}"},
		{"integer", "1.000", Spelling{}, ambiguous},
		{"integer", "'1.000", Spelling{}, ambiguous},
		{"integer", "1.000", Spelling{Decimal: ","}, ":1000}"},
		{"integer", "1.500", Spelling{Decimal: "."}, wrong},
		{"time", "03.04.2026", Spelling{}, "may begin with the day or with the month"},
		{"time?", "12/01/2026", Spelling{}, "may begin with the day or with the month"},
		{"time", "03.04.2026", Spelling{Dates: "dmy"}, `"2026-04-03T00:00:00Z"`},
		{"time", "13.04.2026 01:00+02:00", Spelling{}, `"2026-04-12T23:00:00Z"`},
		{"time", "3/4/25", Spelling{Dates: "mdy"}, "that the year has four digits"},
		{"time", "2026-02-30", Spelling{}, "is not a valid date: check that the day"},
	} {
		for _, separator := range []string{",", ";"} {
			got := values("key"+separator+"value\nk"+separator+`"`+c.cell+`"`, entriesOf(false, "key text", "value "+c.typ), c.given)
			require.Contains(t, got, c.want, c.cell)
			require.Regexp(t, `^(=\{|line 2: value: )`, got)
		}
	}
}

func TestTheHeaderAndTheRowsOfEntries(t *testing.T) {
	t.Parallel()

	sales := entriesOf(true, "key integer", "value.name text", "value.cents integer")
	pairs := entriesOf(false, "value.name text", "value.n integer")
	for _, c := range []struct {
		table      Table
		file, want string
	}{
		{sales, "Sorted by,key\n\nCENTS;Variable;Name;Key\n5; ada ;Tea; 7", `ada={"key":7,"value":{"name":"Tea","cents":5}}`},
		{sales, "key,name,cents\n7,Tea,5", "line 1: the header lacks the column variable"},
		{sales, "variable,name,cents\nada,Tea,5", "line 1: the header lacks the column key"},
		{sales, "variable,key,colour\nada,7,red", `line 1: sales has no field "colour"`},
		{sales, "variable,key,name\nada,,Tea", "line 2: key: the cell is empty"},
		{sales, "variable,key,name\n,7,Tea", "line 2: the variable is empty"},
		{sales, "variable,key,cents\nada,7,5\nTotal,,5", `line 3: "Total" looks like`},
		{pairs, "Name, as of today\nn,name\n1,Tea", `={"value":{"name":"Tea","n":1}}`},
		{pairs, "name,tag\nTea,", "line 1: the header lacks the column n,"},
		{pairs, "name,n\nTea,1\nTotal,1", `line 3: "Total" looks like`},
		{entriesOf(false, "value text"), "Words\nValue\n tea \n'Total", `={"value":"tea"} ={"value":"Total"}`},
		{entriesOf(false, "value number"), "value\n1,5", `line 2: cell 2, "5", has no name`},
	} {
		require.Contains(t, values(c.file, c.table, Spelling{}), c.want)
	}
}
