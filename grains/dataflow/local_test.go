package dataflow_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

var localSeeds = flag.Uint64("local-seeds", 2, "how many graphs TestLocalViewsEqualARecomputation tries")

// localWorld is a device with a seeded graph, and three silos.
type localWorld struct {
	*testing.T
	*seededGraph
	r       *rand.Rand
	cluster *graintest.Cluster
	phone   *graintest.Device
	refuses atomic.Bool

	mu      sync.Mutex
	watched map[int64]bool // what a watch of the rows with the key 1 has been told
}

var localKeys = []string{"a/1", "a/2", "a/3", "b/1", "b/2"}

func TestLocalViewsEqualARecomputation(t *testing.T) {
	for seed := range *localSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := &localWorld{T: t, r: rand.New(rand.NewPCG(seed, 1))}
				w.seededGraph = newSeededGraph(w.r)

				w.cluster = graintest.StartWith(t, graintest.Config{Silos: 3, Grains: w.kinds, Authorize: func(context.Context, grains.Call) error {
					if w.refuses.Load() {
						return errors.New("not now")
					}
					return nil
				}})

				w.phone = w.cluster.Device("ada")
				w.holdAll()
				w.watch()

				for range 80 {
					w.act()
					w.check()
				}

				w.converge()
			})
		})
	}
}

func (w *localWorld) holdAll() {
	n := w.phone.Node
	require.NoError(w, n.Hold(w.Context(), edge.Prefix(n, Bags, ""), edge.Prefix(n, Tables, ""), edge.Prefix(n, Tallies, ""), Basket.On(n)))
}

func (w *localWorld) watch() {
	watched := map[int64]bool{}
	rows := dataflow.In(w.phone.Local(), w.ordered, 1)
	w.watched = watched

	go func() {
		for change := range rows.Watch(w.Context()) {
			w.mu.Lock()
			for _, x := range change.Died {
				delete(watched, x)
			}
			for _, x := range change.Born {
				watched[x] = true
			}
			w.mu.Unlock()
		}
	}()
}

// write makes one change. It may fail, as a removal does without a copy.
func (w *localWorld) write(ctx context.Context, at variable.Place) error {
	key, x := localKeys[w.r.IntN(len(localKeys))], w.r.Int64N(12)
	switch w.r.IntN(9) {
	case 0, 1:
		return Bags.At(at, key).Add(ctx, x, x+20)
	case 2:
		return Bags.At(at, key).Remove(ctx, x)
	case 3, 4:
		return Tables.At(at, key).Set(ctx, x%3, w.r.Int64N(30))
	case 5:
		return Tables.At(at, key).Remove(ctx, x%3)
	case 6:
		return Tallies.At(at, key).Add(ctx, x-4)
	case 7:
		return Basket.On(at).Add(ctx, x)
	}

	return Basket.On(at).Remove(ctx, x)
}

func (w *localWorld) holdable() edge.Holdable {
	n, key := w.phone.Node, localKeys[w.r.IntN(len(localKeys))]
	all := []edge.Holdable{
		Bags.At(n, key), Tables.At(n, key), Tallies.At(n, key), Basket.On(n),
		edge.Prefix(n, Bags, key[:2]), edge.Prefix(n, Bags, ""), edge.Prefix(n, Tables, ""), edge.Prefix(n, Tallies, ""),
	}

	return all[w.r.IntN(len(all))]
}

// act does something random. Whether that succeeds does not matter: the views must follow what the device then shows.
func (w *localWorld) act() {
	ctx := w.Context()
	switch n := w.r.IntN(24); {
	case n < 8:
		_ = w.write(ctx, w.phone)
	case n < 10:
		_ = w.phone.Group(ctx, func(ctx context.Context) error { return errors.Join(w.write(ctx, w.phone), w.write(ctx, w.phone)) })
	case n < 13:
		_ = w.write(ctx, w.cluster)
	case n < 15:
		_ = w.phone.Hold(ctx, w.holdable())
	case n < 17:
		w.phone.Release(w.holdable())
	case n < 19:
		w.phone.Disconnect()
	case n < 21:
		w.refuses.Store(w.r.IntN(2) == 0)
		w.phone.Connect()
		time.Sleep(time.Second)
		w.refuses.Store(false)
	case n < 22:
		w.phone.Restart()
		w.watch()
	default:
		time.Sleep(300 * time.Millisecond)
	}
}

// held reads the variables that the device holds, and returns what the graph's sources must be.
func (w *localWorld) held() (sources [4][]int64) {
	ctx := w.Context()
	n := w.phone
	for _, id := range n.Held() {
		switch id.Kind() {
		case Bags.Name:
			all, err := Bags.At(n, id.Key()).All(ctx)
			require.NoError(w, err)
			sources[0] = slices.AppendSeq(sources[0], all)
		case Tables.Name:
			all, err := Tables.At(n, id.Key()).All(ctx)
			require.NoError(w, err)
			for k, v := range all {
				sources[1] = append(sources[1], k+v)
			}
		case Tallies.Name:
			value, err := Tallies.At(n, id.Key()).Value(ctx)
			require.NoError(w, err)
			if value != 0 {
				sources[2] = append(sources[2], small(value))
			}
		case Basket.Name:
			all, err := Basket.On(n).All(ctx)
			require.NoError(w, err)
			sources[3] = slices.Collect(all)
		}
	}

	return sources
}

func (w *localWorld) check() (want [][]int64) {
	synctest.Wait()
	ctx := w.Context()
	local := w.phone.Local()
	want = w.recompute(w.held())
	rows := slices.DeleteFunc(slices.Clone(want[len(want)-1]), func(x int64) bool { return x%3 != 1 })

	w.mu.Lock()
	watched := slices.Collect(maps.Keys(w.watched))
	w.mu.Unlock()

	require.ElementsMatch(w, rows, watched, "the watch, before any read")

	for i, step := range w.steps {
		if w.r.IntN(3) > 0 { // so that changes gather
			all, err := dataflow.On(local, step.node).All(ctx)
			require.NoError(w, err)
			require.ElementsMatch(w, want[i], slices.Collect(all), "step %d", i)
		}
	}

	group := dataflow.In(local, w.ordered, 1)
	all, err := group.All(ctx)
	require.NoError(w, err)
	require.ElementsMatch(w, rows, slices.Collect(all))

	paged := rows[:0:0]
	for next, more := "", true; more; more = next != "" {
		page, err := group.Page(ctx, next, 3)
		require.NoError(w, err)
		require.Equal(w, len(rows), page.Total)
		paged = append(paged, page.Items...)
		next = page.Next
	}

	require.Equal(w, rows, paged)
	return want
}

// converge has the device hold everything, and compares its views with those of the silos.
func (w *localWorld) converge() {
	w.phone.Connect()
	require.NoError(w, w.phone.Flush(w.Context()))
	w.holdAll()
	time.Sleep(3 * time.Second)

	for i, want := range w.check() {
		all, err := dataflow.On(w.cluster, w.steps[i].node).All(w.Context())
		require.NoError(w, err)
		require.ElementsMatch(w, want, slices.Collect(all), "step %d at the silos", i)
	}
}

var bagged = flow.OrderBy("bagged", flow.Each(Bags), func(e flow.Entry[string, int64]) string { return e.Key },
	func(a, b flow.Entry[string, int64]) int { return cmp.Compare(a.Value, b.Value) })

func baggedKinds() []wire.Kind {
	return []wire.Kind{variable.SetKindBy(Bags, intCodec), wire.NewNode(bagged, flow.EntryCodec(textCodec, flow.EntryCodec(textCodec, intCodec)), 1)}
}

func sizeOfBagged(t *testing.T, p variable.Place) int {
	t.Helper()
	n, err := dataflow.On(p, bagged).Len(t.Context())
	require.NoError(t, err)
	return n
}

func TestOnlyALocalViewHasPendingChanges(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.Start(t, 3, baggedKinds())
		phone := c.Device("ada")
		require.NoError(t, errors.Join(Bags.At(c, "ada").Add(ctx, 1), Bags.At(c, "bob").Add(ctx, 1), Bags.At(c, "eve").Add(ctx, 1)))
		require.NoError(t, phone.Hold(ctx, Bags.At(phone, "ada"), dataflow.On(phone, bagged)))
		time.Sleep(time.Second)
		phone.Disconnect()
		require.NoError(t, Bags.At(phone, "ada").Add(ctx, 2))

		local := dataflow.In(phone.Local(), bagged, "ada")
		page, err := local.Page(ctx, "", 1)
		require.NoError(t, err)
		require.True(t, page.Local)
		require.Equal(t, 2, page.Total)
		for change, err := range local.Watch(ctx) {
			require.NoError(t, err)
			require.True(t, change.Local)
			break
		}
		require.ErrorIs(t, phone.Hold(ctx, local), txn.ErrUnsupported)
		phone.Release(dataflow.On(phone.Local(), bagged))
		require.Equal(t, 3, sizeOfBagged(t, phone), "the copy of the silos' view is as it was")
		require.Equal(t, 2, sizeOfBagged(t, phone.Local()))

		phone.Connect()
		page, err = dataflow.In(phone, bagged, "ada").Page(ctx, "", 1)
		require.NoError(t, err)
		require.False(t, page.Local)
	})
}

func TestALocalViewLosesWhatMayNotBeShown(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var revoked atomic.Bool
		var ahead atomic.Int64
		ctx := t.Context()
		c := graintest.StartWith(t, graintest.Config{Grains: baggedKinds(), AuthorizeRead: func(_ context.Context, r grains.Reading) error {
			if r.Variable.Kind() != Bags.Name || revoked.Load() && r.Variable.Key() == "bob" {
				return errors.New("no")
			}
			return nil
		}})
		phone := c.DeviceWith("ada", edge.Config{Keep: time.Hour, Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})
		for _, key := range []string{"ada", "bob", "deleted"} {
			require.NoError(t, Bags.At(c, key).Add(ctx, 1))
			require.NoError(t, phone.Hold(ctx, Bags.At(phone, key)))
		}
		require.Equal(t, 3, sizeOfBagged(t, phone.Local()))

		require.NoError(t, Bags.Delete(ctx, c.Silo(0), "deleted"))
		revoked.Store(true)
		require.NoError(t, c.Silo(0).Recheck(ctx, Bags.At(c, "bob").ID()))
		time.Sleep(5 * time.Second)
		require.Equal(t, 1, sizeOfBagged(t, phone.Local()))

		phone.Disconnect()
		ahead.Store(int64(59 * time.Minute))
		require.Equal(t, 1, sizeOfBagged(t, phone.Local()))
		ahead.Store(int64(61 * time.Minute))
		require.Zero(t, sizeOfBagged(t, phone.Local()), "the copy is older than Keep")
		ahead.Store(0)
		require.Equal(t, 1, sizeOfBagged(t, phone.Local()), "the clock was wrong")
	})
}
