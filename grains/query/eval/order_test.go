package eval

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// oneByOne returns all rows of a query, by pages of one row. members is the query without its braces.
func oneByOne(t *testing.T, compile func(json []byte) (*Query, error), members string, rows []Row) (all []Row) {
	for next := ""; len(all) == 0 || next != ""; {
		q, err := compile([]byte(`{` + members + `,"size":1,"after":"` + next + `"}`))
		require.NoError(t, err)
		r := q.NewResult()
		_, err = r.Apply(rows, nil)
		require.NoError(t, err)
		page := r.Page()
		all = append(all, Row{Elem: page.Rows[0], Weight: 1})
		next = page.Next
		require.LessOrEqual(t, len(all), len(rows))
	}

	return all
}

func compileUsual(json []byte) (*Query, error) { return Compile(usual, false, json) }

func reversed(rows []Row) []Row {
	rows = slices.Clone(rows)
	slices.Reverse(rows)
	return rows
}

func TestAlphabeticalOrder(t *testing.T) {
	t.Parallel()
	for _, names := range []string{
		"|_draft|(none)|🙂|$5|10cc|3M|adam|Adam|Ádám|Adams|Émile|Zoe|Ωμέγα|Яна|김민준|さくら|中村",
		"Anne Sophie|Anne-Marie|Annemarie|de Vries|Dean|O'Brien|O’Neil|Obama",
		"Mueller|Muller|Müller|Mulligan|Stra\u00adsser|Strauß|Straut",
		"Åsa|Axel|Łódź|Lublin|Øystein|Özil|Paul",
		"Галина|Ґалаґан|Дарина|Елена|ёлка|Євген|Жанна|Игорь|Ірина|Їжак|Йосип|Катя",
		"بابک|پدرام|تارا|جواد|چنگیز|حسن|کاوه|گیتی|لیلا",
		"あきら|カズ|がっこう|きよし",
		"a|a\x00|a\xff|ab",
	} {
		var want []Row
		for name := range strings.SplitSeq(names, "|") {
			want = append(want, row(name, ""))
		}

		require.Equal(t, want, oneByOne(t, compileUsual, `"order":[{"field":"title","alphabetical":true}]`, reversed(want)))
		require.Equal(t, reversed(want), oneByOne(t, compileUsual, `"order":[{"field":"title","alphabetical":true,"descending":true}]`, want))
	}
}

func TestPagesCrossTheNulls(t *testing.T) {
	t.Parallel()

	before := func(title, next string) Row {
		return Row{Elem: row(title, "").Elem + string(wire.AppendString(nil, 5, row(next, "").Elem)), Weight: 1}
	}
	nulls := []Row{row("a", ""), row("b", "")}
	values := []Row{before("d", "X"), before("c", "y")}
	for options, want := range map[string][]Row{
		`"nulls":null`:                       slices.Concat(nulls, values),
		`"nulls":"first"`:                    slices.Concat(nulls, values),
		`"nulls":"last"`:                     slices.Concat(values, nulls),
		`"nulls":"last","alphabetical":true`: slices.Concat(values, nulls),
		`"descending":true`:                  slices.Concat(reversed(values), nulls),
		`"descending":true,"nulls":"last"`:   slices.Concat(reversed(values), nulls),
		`"descending":true,"nulls":"first"`:  slices.Concat(nulls, reversed(values)),
	} {
		require.Equal(t, want, oneByOne(t, compileUsual, `"order":[{"field":"next.title",`+options+`}]`, slices.Concat(values, nulls)), options)
	}
}

func TestACursorKnowsItsOptions(t *testing.T) {
	t.Parallel()

	next := pageOf(t, kindOf(titleField), `{"order":[{"field":"title"}],"size":1}`, row("a", ""), row("b", "")).Next
	require.Equal(t, "qS-y3cQAAAAEBYQAAAWEAAA", next, "release 2c29b50 makes and accepts this one")

	for _, option := range []string{`"alphabetical":true`, `"nulls":"last"`} {
		_, err := Compile(kindOf(titleField), false, []byte(`{"order":[{"field":"title",`+option+`}],"after":"`+next+`"}`))
		require.ErrorContains(t, err, "Start again", option)
	}
}

// longestFirst returns the two descriptions of an OrderBy whose rows have these fields. Its function panics at the title "boom",
// and when it compares "fire" with "fuel".
func longestFirst(fields ...wire.FieldSchema) (*transcode.Kind, wire.Kind) {
	verbatim := crdt.StringCodec[string]()
	view := flow.OrderBy("rows", flow.Input[string]("in"), func(string) string { return "" }, func(a, b string) int {
		if strings.Contains(a+b, "boom") || strings.Contains(a+b, "fire") && strings.Contains(a+b, "fuel") {
			panic("boom")
		}
		return cmp.Compare(len(b), len(a))
	})

	return transcode.New(&wire.Schema{
		Package: "test",
		Kinds:   []wire.KindSchema{{Name: "rows", Is: wire.IsView, Paged: true, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{"Entry"}}}}},
		Types:   map[string]wire.TypeSchema{"Entry": {Class: "entry", Of: []string{"string", "Row"}}, "Row": {Class: "struct", Fields: fields}},
	}).Kind("rows"), wire.NewNode(view, flow.EntryCodec(verbatim, verbatim), 0)
}

func TestDeclaredOrder(t *testing.T) {
	t.Parallel()
	const declared = `"declaredOrder":true`
	k, hosted := longestFirst(titleField, wire.FieldSchema{Number: 2, Name: "Note", Type: "string"})
	group := func(json []byte) (*Query, error) { return CompileHosted(k, hosted, true, json) }
	long := row("long", "y")
	b := row("bb", "x")
	a := row("aa", "y")
	short := row("c", "x")
	rows := []Row{a, short, long, b}
	require.Equal(t, []Row{long, b, a, short}, oneByOne(t, group, declared, rows))
	require.Equal(t, []Row{b, short, long, a}, oneByOne(t, group, declared+`,"order":[{"field":"note"}]`, rows))

	under := func(key string, r Row) Row {
		return Row{Elem: string(wire.AppendString(wire.AppendString(nil, 1, row(key, "").Elem), 2, r.Elem)), Weight: 1}
	}
	entries := []Row{under("x", a), under("x", short), under("y", long), under("y", b)}
	whole := func(json []byte) (*Query, error) { return CompileHosted(k, hosted, false, json) }
	require.Equal(t, entries, oneByOne(t, whole, declared, reversed(entries)))

	q, err := group([]byte(`{` + declared + `}`))
	require.NoError(t, err)
	r := q.NewResult()
	_, err = r.Apply(append(rows, Row{Elem: b.Elem, Weight: -1}), nil)
	require.NoError(t, err)
	require.Equal(t, []string{long.Elem, a.Elem, short.Elem}, r.Page().Rows)
	_, err = r.Apply([]Row{row("boom", "")}, nil)
	require.ErrorAs(t, err, new(*flow.Panicked))

	later, err := group(fmt.Appendf(nil, `{%s,"after":%q}`, declared, q.encodeCursor(cursor{
		string(q.declared.appendRow(nil, []byte(row("fire", "").Elem))),
		1,
	})))
	require.NoError(t, err)
	_, err = later.NewResult().Apply([]Row{row("fuel", "")}, nil)
	require.ErrorAs(t, err, new(*flow.Panicked), "the order fails only between the cursor and a row")

	for _, key := range []string{"", "\xff\xff\xff\xff", string(q.declared.appendRow(nil, []byte(row("boom", "").Elem)))} {
		_, err = group(fmt.Appendf(nil, `{%s,"after":%q}`, declared, q.encodeCursor(cursor{key, 1})))
		require.ErrorContains(t, err, "Start again", "%q", key)
	}
	_, err = group(fmt.Appendf(nil, `{"after":%q}`, q.encodeCursor(cursor{string(q.declared.appendRow(nil, []byte(a.Elem))), 1})))
	require.ErrorContains(t, err, "Start again", "the cursor of another order")

	k, hosted = longestFirst(titleField, wire.FieldSchema{Number: 2, Name: "Secret", Type: "string", JSON: "-"})
	_, err = group([]byte(`{` + declared + `}`))
	require.ErrorContains(t, err, "a cursor would show the fields of Row that JSON leaves out")
}
