package flow_test

import (
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
)

// Three ways lead to named: two from source, and one from other. All of them merge elements.
var (
	notEve  = flow.Filter("not-eve", other, func(l like) bool { return l.Key != "eve" })
	unowned = flow.Map("unowned", source, func(l like) like { return like{Value: l.Value} })
	doubled = flow.FlatMap("doubled", notEve, func(l like) iter.Seq[like] { return slices.Values([]like{l, l}) })
	merged  = flow.Union("merged", unowned, source, doubled)
	named   = flow.Filter("named", merged, func(l like) bool { return l.Value != "" })

	beforeNamed = []flow.Bound{
		boundLikes, boundOther, flow.Bind(notEve, likeCodec, 1), flow.Bind(unowned, likeCodec, 1),
		flow.Bind(doubled, likeCodec, 1), flow.Bind(merged, likeCodec, 1), flow.Bind(named, likeCodec, 1),
	}
)

// overAll is the view of a fold of All(named). Its ports are source and notEve. Weights above 1 are the dots of a set.
func overAll[V comparable](value func([]like) V) func(in []bag[like]) bag[flow.Entry[string, V]] {
	return func(in []bag[like]) bag[flow.Entry[string, V]] {
		var all []like
		for _, l := range in[0].present() {
			all = append(all, like{Value: l.Value}, l)
		}

		for _, l := range in[1].present() {
			all = append(all, l, l)
		}

		groups := map[string][]like{}
		out := bag[flow.Entry[string, V]]{}

		for _, l := range all {
			if l.Value != "" {
				groups[l.Key] = append(groups[l.Key], l)
			}
		}

		for k, g := range groups {
			out.add(flow.Entry[string, V]{Key: k, Value: value(g)}, 1)
		}

		return out
	}
}

func TestSumOfAllFollowsItsLaw(t *testing.T) {
	l := on(flow.SumBy("sum", flow.All(named), user, worth), countCodec, overAll(total))
	l.graph = beforeNamed
	l.check(t)
}

func TestCountOfAllFollowsItsLaw(t *testing.T) {
	l := on(flow.CountBy("count", flow.All(named), user), countCodec, overAll(func(g []like) int64 { return int64(len(g)) }))
	l.graph = beforeNamed
	l.check(t)
}

func TestAverageOfAllFollowsItsLaw(t *testing.T) {
	l := on(flow.AverageBy("mean", flow.All(named), user, worth), flow.EntryCodec(textCodec, averageCodec),
		overAll(func(g []like) flow.Average { return flow.Average{Sum: total(g), Count: int64(len(g))} }))
	l.graph = beforeNamed
	l.check(t)
}

// The codec drops the zone. A Map, a FlatMap and the fold each follow a function that has set one.
func TestAllSeesElementsAsTheirCodecDecodesThem(t *testing.T) {
	t.Parallel()

	times := crdt.Codec[time.Time]{
		Append: func(b []byte, at time.Time) []byte { return numberCodec.Append(b, at.Unix()) },
		Decode: func(b []byte) (time.Time, error) {
			seconds, err := numberCodec.Decode(b)
			return time.Unix(seconds, 0).UTC(), err
		},
	}

	inTokyo := func(at time.Time) time.Time { return at.In(time.FixedZone("Tokyo", 9*3600)) }
	hour := func(at time.Time) string { return at.Format("15") }
	sales := flow.Input[time.Time]("sales")
	moved := flow.Map("moved", sales, inTokyo)
	late := flow.Filter("late", moved, func(at time.Time) bool { return at.Hour() > 20 })
	twice := flow.FlatMap("twice", late, func(at time.Time) iter.Seq[time.Time] { return slices.Values([]time.Time{at, inTokyo(at)}) })
	g, err := flow.Compile([]flow.Bound{
		flow.Bind(sales, times, 0), flow.Bind(moved, times, 0), flow.Bind(late, times, 0), flow.Bind(twice, times, 0),
		flow.Bind(flow.CountBy("count", flow.All(twice), hour), countCodec, 0),
	})
	require.NoError(t, err)

	count, err := g.New("count")
	require.NoError(t, err)

	for _, weight := range []int64{+1, -1} {
		out, err := count.Apply(0, change(times, weight, time.Date(2026, 4, 30, 23, 0, 0, 0, time.UTC)))
		require.NoError(t, err)
		require.Equal(t, change(countCodec, weight, flow.Entry[string, int64]{Key: "23", Value: 2}), out)
	}
}

func TestFingerprintsWithAllAndOnce(t *testing.T) {
	t.Parallel()

	describe := func(in flow.Node[like], ofMap uint64) flow.NodeInfo {
		g, err := flow.Compile([]flow.Bound{
			boundLikes.WithCode(1), flow.Bind(unowned, likeCodec, ofMap).WithCode(ofMap),
			flow.Bind(flow.SumBy("sum", in, user, worth), countCodec, 1).WithCode(1),
		})
		require.NoError(t, err)
		info, _ := g.Node("sum")

		return info
	}

	plain := describe(unowned, 1)
	all := describe(flow.All(unowned), 1)
	require.Equal(t, plain, describe(flow.Once(unowned), 1))

	for _, other := range []flow.NodeInfo{plain, describe(flow.All(unowned), 2)} {
		require.NotEqual(t, other.Fingerprint, all.Fingerprint)
		require.NotEqual(t, other.Code, all.Code)
	}
}

func TestAllWhereItMeansNothing(t *testing.T) {
	t.Parallel()
	_, err := flow.Compile([]flow.Bound{boundLikes, flow.Bind(flow.Map("wines", flow.All(source), wine), textCodec, 1)})
	require.ErrorContains(t, err, "only CountBy, SumBy and AverageBy take All")
	_, err = flow.Compile([]flow.Bound{flow.Bind(flow.CountBy("count", flow.All(flow.Node[like]{}), user), countCodec, 1)})
	require.ErrorContains(t, err, "the zero Node")
}
