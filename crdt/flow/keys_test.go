package flow_test

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
)

// everyOperator returns a graph of all operators over texts. Strings and slices of bytes have the same encoding there.
func everyOperator[E string | []byte](t *testing.T) *flow.Graph {
	text := crdt.Codec[E]{
		Append: func(b []byte, e E) []byte { return append(b, e...) },
		Decode: func(b []byte) (E, error) { return E(string(b)), nil },
	}

	first := func(e E) string { return string(e[:1]) }
	last := func(e E) string { return string(e[len(e)-1:]) }
	size := func(e E) int64 { return int64(len(e)) }
	shorter := func(a, b E) int { return cmp.Compare(len(a), len(b)) }
	ends := func(e E) iter.Seq[E] { return slices.Values([]E{e[:1], e[len(e)-1:]}) }
	a, b := flow.Input[E]("a"), flow.Input[E]("b")
	flat := flow.FlatMap("flat", a, ends)
	var all []flow.Bound
	for _, n := range []flow.Node[E]{
		a, b, flat, flow.Map("map", a, func(e E) E { return e[:1] }), flow.Filter("filter", a, func(e E) bool { return len(e) > 1 }),
		flow.Union("union", a, b), flow.Distinct("distinct", a), flow.Intersection("both", a, b), flow.DifferenceNonMonotone("only", a, b),
	} {
		all = append(all, flow.Bind(n, text, 0))
	}

	for _, n := range []flow.Node[flow.Entry[string, E]]{
		flow.OrderBy("order", a, first, shorter), flow.TopBy("top", a, first, 2, shorter), flow.MinBy("min", a, first, shorter),
	} {
		all = append(all, flow.Bind(n, flow.EntryCodec(textCodec, text), 0))
	}

	for _, n := range []flow.Node[flow.Entry[string, int64]]{
		flow.CountBy("count", a, first), flow.SumBy("sum", flow.All(flat), first, size),
		flow.FoldBy("fold", a, first, size, func(x, y int64) int64 { return x + y }),
	} {
		all = append(all, flow.Bind(n, flow.EntryCodec(textCodec, numberCodec), 0))
	}

	g, err := flow.Compile(append(all,
		flow.Bind(flow.Join("join", a, first, b, last), flow.PairCodec(text, text), 0),
		flow.Bind(flow.CountTogether("together", a, first, last, cmp.Compare), flow.EntryCodec(flow.PairCodec(textCodec, textCodec), numberCodec), 0)))
	require.NoError(t, err)
	return g
}

func TestOperatorsTreatRecordsAsTheirEncodings(t *testing.T) {
	t.Parallel()

	plain := everyOperator[string](t)
	records := everyOperator[[]byte](t)

	batches := rapid.Custom(func(t *rapid.T) []byte {
		var items []flow.Weighted[string]
		for _, e := range rapid.SliceOfN(rapid.StringMatching(`[ab]{1,3}`), 1, 5).Draw(t, "elements") {
			items = append(items, flow.Weighted[string]{Elem: e, Weight: rapid.Int64Range(-2, 2).Draw(t, "weight")})
		}
		return flow.AppendBatch(nil, items, textCodec)
	})

	for _, node := range plain.Nodes() {
		t.Run(node.Name, rapid.MakeCheck(func(t *rapid.T) {
			want, _ := plain.New(node.Name)
			got, _ := records.New(node.Name)
			for range 8 {
				port := rapid.IntRange(0, want.Ports()-1).Draw(t, "port")
				batch := batches.Draw(t, "batch")
				step := func(o *flow.Operator) ([]byte, error) { return o.Apply(port, batch) }
				if rapid.IntRange(0, 5).Draw(t, "replace") == 0 {
					step = func(o *flow.Operator) ([]byte, error) {
						return o.Replace(slices.Repeat([][][]byte{{batch}}, o.Ports()))
					}
				}

				wanted, _ := step(want)
				out, err := step(got)
				require.NoError(t, err)
				require.Equal(t, wanted, out)
				require.Equal(t, collect(want, 0), collect(got, 0))
			}
		}))
	}
}

func TestZerosOfBothSignsAreDifferentElements(t *testing.T) {
	t.Parallel()

	bits := crdt.Codec[float64]{
		Append: func(b []byte, f float64) []byte { return binary.BigEndian.AppendUint64(b, math.Float64bits(f)) },
		Decode: func(b []byte) (float64, error) { return math.Float64frombits(binary.BigEndian.Uint64(b)), nil },
	}

	m := flow.NewMaterialized(bits)
	negative := math.Copysign(0, -1)
	_, _, err := m.Apply(change(bits, 1, 0, negative))
	require.NoError(t, err)
	require.Equal(t, 2, m.Len())

	_, removed, err := m.Apply(change(bits, -1, 0))
	require.NoError(t, err)
	require.Len(t, removed, 1)
	require.True(t, m.Contains(negative))
	require.False(t, m.Contains(0))
}
