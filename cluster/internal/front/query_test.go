package front

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/query/eval"
	variables "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

var errNoMemory = errors.New("the reader has no memory left")

// reader has a quota of memory, a view "titles" with some rows, and a set "huge" that is too large for a query.
type reader struct {
	Data
	held, mostAsked int
}

func newReader(quota int, rows []string) *reader {
	of := func(name string, is wire.Sort, typ string) wire.KindSchema {
		return wire.KindSchema{Name: name, Is: is, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{typ}}}}
	}
	r := new(reader)
	r.Engine, r.Shapes = hugeSet{}, AllShapes()

	r.Table = transcode.New(&wire.Schema{
		Package: "test",
		Kinds:   []wire.KindSchema{of("titles", wire.IsView, "string"), of("huge", wire.IsVariable, "crdt.Set[string]")},
		Types:   map[string]wire.TypeSchema{"crdt.Set[string]": {Class: "Set", Of: []string{"string"}}},
	})

	r.Follow = func(_ context.Context, _ string, changed func(Change) bool) error {
		changed(Change{Born: rows, Whole: true})
		return nil
	}

	r.Hold = func(bytes int) (func(), error) {
		r.mostAsked = max(r.mostAsked, r.held+bytes)
		if r.held+bytes > quota {
			return nil, errNoMemory
		}

		r.held += bytes
		return func() { r.held -= bytes }, nil
	}

	return r
}

func (r *reader) ask(t *testing.T, name, query string) error {
	_, err := r.Read(t.Context(), &Request{Name: name, Method: QueryMethod, Body: []byte(query)})
	require.Zero(t, r.held, "all memory is released")
	return err
}

type hugeSet struct{ wire.Engine }

func (hugeSet) Hosted(name string) (wire.Kind, bool) {
	return variables.SetKind(variables.Set[string](name), wire.StringCodec[string]()), true
}

func (hugeSet) Read(_ context.Context, _ wire.ID, read func(wire.Object)) error {
	read(hugeState{})
	return nil
}

type hugeState struct{ wire.Object }

func (hugeState) State() []byte { return make([]byte, eval.MaxSourceBytes+1) }

func TestSortKeysCountWhileTheyAreBuilt(t *testing.T) {
	const quota = 8 << 20
	var rows []string
	for n := range 300 {
		rows = append(rows, string(wire.AppendString(nil, 1, fmt.Sprintf("%10000d", n))))
	}

	r := newReader(quota, rows)
	require.NoError(t, r.ask(t, "titles", `{"where":{"field":"","gt":"z"}}`))
	require.ErrorIs(t, r.ask(t, "titles", `{"order":[`+strings.Repeat(`{"field":""},`, eval.MaxOrder-1)+`{"field":""}]}`), errNoMemory)
	require.Less(t, r.mostAsked, quota+2<<20, "the keys of all rows would take 27 MB")
}

func TestALargeSourceIsRefusedWhateverTheQuota(t *testing.T) {
	r := newReader(1<<20, slices.Repeat([]string{strings.Repeat("x", 1<<20)}, eval.MaxSourceBytes>>20+1))
	for _, name := range []string{"titles", "huge"} {
		err := r.ask(t, name, "")
		require.ErrorIs(t, err, wire.ErrTooLarge, name)
		require.ErrorContains(t, err, "Declare a view")
	}
}

func TestCompilingCountsAsWork(t *testing.T) {
	r := newReader(0, nil)
	work := 0
	r.Pace = func(_ context.Context, bytes int) { work += bytes }
	require.ErrorContains(t, r.ask(t, "titles", `{"where":{}}`), "one operator")
	require.Zero(t, work)

	long := `{"where":{` + strings.Repeat(" ", 10_000) + `}}`
	require.ErrorContains(t, r.ask(t, "titles", long), "one operator")
	require.Equal(t, eval.MaxConditions*len(long), work)
	require.ErrorContains(t, r.Watch(t.Context(), &Request{Name: "titles", Method: QueryMethod, Body: []byte(long)}, nil), "one operator")
	require.Equal(t, 2*eval.MaxConditions*len(long), work)
}

// hosting is a node that hosts one kind.
type hosting struct {
	wire.Engine
	kind wire.Kind
}

func (h hosting) Hosted(string) (wire.Kind, bool) { return h.kind, true }

// orderedView returns a reader of an empty view "rows" that has a declared order.
func orderedView[Row any]() *reader {
	codec := crdt.Codec[Row]{Append: func(b []byte, _ Row) []byte { return b }, Decode: func([]byte) (row Row, _ error) { return row, nil }}
	view := flow.OrderBy("rows", flow.Input[Row]("in"), func(Row) string { return "" }, func(Row, Row) int { return 0 })
	r := newReader(1<<20, nil)
	r.Engine = hosting{kind: wire.NewNode(view, flow.EntryCodec(crdt.StringCodec[string](), codec), 0)}

	r.Table = transcode.New(&wire.Schema{
		Package: "test",
		Kinds:   []wire.KindSchema{{Name: "rows", Is: wire.IsView, Paged: true, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{"Entry"}}}}},
		Types: map[string]wire.TypeSchema{
			"Entry": {Class: "entry", Of: []string{"string", "Row"}},
			"Row":   {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Title", Type: "string"}}},
		},
	})

	return r
}

// A later build may add a field that JSON leaves out. This build would keep it in the row, and so in a cursor.
func TestADeclaredOrderIsRefusedForRowsThatKeepUnknownFields(t *testing.T) {
	t.Parallel()

	type plain struct{ Title string }
	type keeping struct {
		wire.Unknown
		Title string
	}

	const declared = `{"declaredOrder":true}`
	require.NoError(t, orderedView[plain]().ask(t, "rows", declared))
	require.ErrorContains(t, orderedView[keeping]().ask(t, "rows", declared), "keep in a grains.Unknown")
	require.NoError(t, orderedView[keeping]().ask(t, "rows", `{}`))
}
