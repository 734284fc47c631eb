package eval

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Package integration/suites/queries compares results with those of PostgreSQL.

// kindOf returns a view whose rows have these fields.
func kindOf(fields ...wire.FieldSchema) *transcode.Kind {
	return transcode.New(&wire.Schema{
		Package: "test",
		Kinds:   []wire.KindSchema{{Name: "rows", Is: wire.IsView, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{"Row"}}}}},
		Types: map[string]wire.TypeSchema{
			"Row": {Class: "struct", Fields: fields}, "[]string": {Class: "slice", Of: []string{"string"}}, "*Row": {Class: "pointer", Of: []string{"Row"}},
		},
	}).Kind("rows")
}

var (
	titleField = wire.FieldSchema{Number: 1, Name: "Title", Type: "string"}
	usual      = kindOf(titleField,
		wire.FieldSchema{Number: 2, Name: "Secret", Type: "string", JSON: "-"}, wire.FieldSchema{Number: 3, Name: "Floor", Type: "int8"},
		wire.FieldSchema{Number: 4, Name: "Tags", Type: "[]string"}, wire.FieldSchema{Number: 5, Name: "Next", Type: "*Row"})
)

func row(title, secret string) Row {
	return Row{Elem: string(wire.AppendString(wire.AppendString(nil, 1, title), 2, secret)), Weight: 1}
}

func pageOf(t *testing.T, k *transcode.Kind, query string, rows ...Row) Page {
	q, err := Compile(k, false, []byte(query))
	require.NoError(t, err)
	r := q.NewResult()
	_, err = r.Apply(rows, nil)
	require.NoError(t, err)
	return r.Page()
}

func TestRefusals(t *testing.T) {
	for query, want := range map[string]string{
		`[]`:                  "query: expected",
		`{"limit":1}`:         `query: this build knows no member "limit"`,
		`{"size":1,"size":2}`: "comes twice",
		`{"size":0}`:          "size: ask for 1 to 10000",
		`{"size":10001}`:      "size: ask for 1 to 10000",
		`{"after":"qAAAA"}`:   "after: this is not the next",
		`{"after":7}`:         "after: this is not the next",
		`{"where":{}}`:        "where: a condition has one operator",
		`{"where":{"field":"title","lt":"b","gt":"a"}}`:        "where: a condition has one operator",
		`{"where":{"field":"title","like":"b"}}`:               `where: this build knows no member "like"`,
		`{"where":{"eq":1}}`:                                   "where.field: it is missing",
		`{"where":{"field":"title","or":[]}}`:                  `where.field: "or" takes conditions`,
		`{"where":{"or":[{"not":{"field":"colour","eq":1}}]}}`: `where.or[0].not.field: Row has no field "colour" in this build, or JSON leaves it out. Use one of: title, floor, tags, next`,
		`{"where":{"field":"title.x","eq":1}}`:                 "End the path before it",
		`{"where":{"field":"secret","eq":""}}`:                 `no field "secret"`,
		`{"where":{"field":"next.Secret","words":"a"}}`:        `no field "Secret"`,
		`{"order":[{"field":"Secret"}]}`:                       `order[0].field: Row has no field "Secret"`,
		`{"order":[{"field":"-"}]}`:                            `no field "-"`,
		`{"order":[{"field":"tags"}]}`:                         "cannot be compared or ordered",
		`{"order":[{"field":"title","descending":1}]}`:         "order[0].descending: give true or false",
		`{"order":[{"field":"floor","alphabetical":true}]}`:    "order[0].alphabetical: int8 has no alphabetical order",
		`{"order":[{"field":"title","nulls":true}]}`:           `order[0].nulls: give "first" or "last"`,
		`{"declaredOrder":1}`:                                  "declaredOrder: give true or false",
		`{"declaredOrder":true}`:                               "declaredOrder: only a view that flow.OrderBy",
		`{"where":{"field":"next","eq":{}}}`:                   "cannot be compared or ordered",
		`{"where":{"field":"floor","in":[1,128]}}`:             `where.in[1]: "128" is not an integer from -128 to 127`,
		`{"where":{"field":"floor","in":1}}`:                   "where.in: expected",
		`{"where":{"field":"floor","eq":null}}`:                "where.eq: expected a number",
		`{"where":{"field":"title","ge":4}}`:                   `for the field "title"`,
		`{"where":{"field":"next.floor","lt":null}}`:           "nothing is less or greater than null",
		`{"where":{"field":"title","contains":"a"}}`:           "string is not a slice",
		`{"where":{"field":["title","floor"],"words":"a"}}`:    "where.field[1]: int8 has no words",
	} {
		_, err := Compile(usual, false, []byte(query))
		require.ErrorContains(t, err, want, query)
		require.NotErrorIs(t, err, wire.ErrTooLarge, query)
	}
}

func TestLimitsOfAQuery(t *testing.T) {
	list := func(element string, n int) string { return strings.Join(slices.Repeat([]string{element}, n), ",") }
	for most, query := range map[int]func(n int) string{
		MaxConditions: func(n int) string {
			return `{"where":` + strings.Repeat(`{"not":`, n-1) + `{"and":[]}` + strings.Repeat("}", n)
		},
		MaxConditions - 1: func(n int) string { return `{"where":{"not":{"words":"a","field":[` + list(`"title"`, n) + `]}}}` },
		MaxValues:         func(n int) string { return `{"where":{"field":"floor","in":[` + list("1", n) + `]}}` },
		MaxWords:          func(n int) string { return `{"where":{"field":"title","words":"` + list("a", n) + `"}}` },
		MaxWords - 1: func(n int) string {
			return `{"where":{"or":[{"field":"title","words":"a"},{"field":"title","words":"` + list("a", n) + `"}]}}`
		},
		MaxOrder: func(n int) string { return `{"order":[` + list(`{"field":"title"}`, n) + `]}` },
		MaxBytes: func(n int) string { return `{"where":{"and":[` + strings.Repeat(" ", n-len(`{"and":[]}`)) + `]}}` },
	} {
		_, err := Compile(usual, false, []byte(query(most)))
		require.NoError(t, err, most)
		_, err = Compile(usual, false, []byte(query(most+1)))
		require.ErrorIs(t, err, wire.ErrTooLarge, most)
		require.ErrorContains(t, err, "Declare a view")
	}
}

func TestLimitsOfASource(t *testing.T) {
	for _, full := range [][]Row{
		slices.Repeat([]Row{row("a", "")}, MaxRows),
		slices.Repeat([]Row{{Elem: strings.Repeat("\x00", MaxSourceBytes/64), Weight: 1}}, 64),
	} {
		q, err := Compile(usual, false, []byte(`{"where":{"or":[]}}`))
		require.NoError(t, err)
		r := q.NewResult()
		_, err = r.Apply(full, nil)
		require.NoError(t, err)
		_, err = r.Apply([]Row{row("b", "")}, nil)
		require.ErrorIs(t, err, wire.ErrTooLarge)
		require.ErrorContains(t, err, "Declare a view")
	}

	_, err := Feed{}.Join(make([]byte, MaxSourceBytes+1))
	require.ErrorIs(t, err, wire.ErrTooLarge, "a state is refused before it is decoded")
}

func TestLargeRowsMakeAPageShorter(t *testing.T) {
	page := pageOf(t, usual, "", row("a", strings.Repeat("x", 2*maxPageBytes)), row("b", ""))
	require.Len(t, page.Rows, 1)
	require.Equal(t, []string{row("b", "").Elem}, pageOf(t, usual, `{"after":"`+page.Next+`"}`, row("a", ""), row("b", "")).Rows)
}

func TestHiddenFieldsShowNowhere(t *testing.T) {
	rows := []Row{row("a", "secret 1"), row("a", "secret 2"), row("a", "secret 3"), row("a\x00", ""), row("b", "secret 0")}
	next := ""
	for _, want := range rows {
		page := pageOf(t, usual, `{"size":1,"after":"`+next+`"}`, rows...)
		require.Equal(t, []string{want.Elem}, page.Rows, "Go code gets each row once")
		next = page.Next
		cursor, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(next, cursorPrefix))
		require.NoError(t, err)
		require.NotContains(t, string(cursor), "secret")
	}

	require.Empty(t, next)

	inJSON := func(rows ...Row) []byte {
		q, err := Compile(usual, false, []byte(`{"size":2}`))
		require.NoError(t, err)
		r := q.NewJSONResult()
		_, err = r.Apply(rows, nil)
		require.NoError(t, err)
		answer, err := r.JSON()
		require.NoError(t, err)

		return answer
	}

	answer := inJSON(rows...)
	require.Equal(t, string(inJSON(row("a", ""), row("a\x00", "x"), row("b", "y"))), string(answer))
	var page struct{ Total int }
	require.NoError(t, json.Unmarshal(answer, &page))
	require.Equal(t, 3, page.Total)
}

func TestOtherBuilds(t *testing.T) {
	rows := []Row{row("a", ""), row("b", "")}
	after := `{"after":"` + pageOf(t, kindOf(titleField), `{"size":1}`, rows...).Next + `"`
	_, err := Compile(kindOf(titleField), false, []byte(after+`,"order":[{"field":"title","descending":true}]}`))
	require.ErrorContains(t, err, "Start again", "the cursor of another order")
	_, err = Compile(usual, false, []byte(after+"}"))
	require.ErrorContains(t, err, "Start again", "the cursor of rows with other fields")

	renamed := wire.FieldSchema{Number: 1, Name: "Heading", Was: []string{"Title"}, Type: "string"}
	require.Equal(t, 1, pageOf(t, kindOf(renamed), `{"where":{"field":"Title","eq":"a"}}`, rows...).Total)

	alike := kindOf(wire.FieldSchema{Number: 1, Name: "Id", Type: "string"}, wire.FieldSchema{Number: 2, Name: "ID", Type: "string", JSON: "id2"})
	require.Equal(t, 1, pageOf(t, alike, `{"where":{"field":"ID","eq":"second"}}`, row("first", "second")).Total)
}

// The result grows to many blocks, and shrinks to nothing.
func TestAResultFollowsItsSource(t *testing.T) {
	q, err := Compile(usual, false, []byte(`{"size":10000}`))
	require.NoError(t, err)
	result := q.NewResult()
	r := rand.New(rand.NewPCG(1, 2))
	weights := map[string]int64{}
	apply := func(change Row) {
		_, err := result.Apply([]Row{change}, nil)
		require.NoError(t, err)
		weights[change.Elem] += change.Weight

		if weights[change.Elem] == 0 {
			delete(weights, change.Elem)
		}
		if r.IntN(200) == 0 {
			require.Equal(t, slices.Sorted(maps.Keys(weights)), result.Page().Rows)
		}
	}

	var added []Row
	for range 5000 {
		added = append(added, row(fmt.Sprintf("%04d", r.IntN(3000)), ""))
		apply(added[len(added)-1])
	}

	require.Greater(t, len(result.matches.blocks), 8)
	for _, i := range r.Perm(len(added)) {
		apply(Row{Elem: added[i].Elem, Weight: -1})
	}

	require.Zero(t, result.Page())
	require.Zero(t, result.Bytes()+result.SourceBytes()+len(result.matches.blocks))
}
