package variable_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
)

var (
	shown   = variable.GCounter("test.shown")
	release = variable.Of[*crdt.MaxRegister[int64]]("test.release")
)

func allKinds() []grains.Kind {
	all := append(moreKinds(), variable.GCounterKind(shown), variable.OfKind(release, crdt.MaxRegisterCodec(number)))
	return slices.AppendSeq(all, maps.Values(kinds()))
}

// onSilos runs a test on a cluster, in simulated time.
func onSilos(t *testing.T, silos int, test func(*testing.T, *graintest.Cluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, graintest.Start(t, silos, allKinds())) })
}

func version(n int64) *crdt.MaxRegister[int64] { return crdt.NewMaxRegister(number).Set(n) }

// watching is the method Watch of a handle.
type watching[V any] = func(context.Context, *variable.Cursor) iter.Seq2[V, error]

// watched starts a watch. The result requires that some writes have succeeded, and that the watch yields want. It stops after
// each value, and resumes by the cursor or by its encoding in turn.
func watched[V any](t *testing.T, watch watching[V], show func(V) any) func(want string, writes ...error) {
	var got []string
	at := new(variable.Cursor)
	next := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()

		if len(got)%2 == 0 {
			b, err := at.MarshalBinary()
			require.NoError(t, err)
			at = new(variable.Cursor)
			require.NoError(t, at.UnmarshalBinary(b))
		}

		for v, err := range watch(ctx, at) {
			if err != nil {
				require.ErrorIs(t, err, context.DeadlineExceeded)
				continue
			}

			var printed any = v
			if show != nil {
				printed = show(v)
			}

			got = append(got, fmt.Sprint(printed))
			return true
		}

		return false
	}
	require.True(t, next())

	return func(want string, writes ...error) {
		t.Helper()
		require.NoError(t, errors.Join(writes...))
		for next() {
		}
		assert.Equal(t, want, strings.Join(got, ", "))
	}
}

func TestAWatchYieldsEachChangeInOrder(t *testing.T) {
	t.Parallel()
	onSilos(t, 1, func(t *testing.T, c *graintest.Cluster) { watchEveryType(t, c) })
	onSilos(t, 1, func(t *testing.T, c *graintest.Cluster) { watchEveryType(t, c.Silo(0)) })
}

func watchEveryType(t *testing.T, p variable.Place) {
	ctx := t.Context()
	n := hits.On(p)
	g := shown.On(p)
	b := stock.On(p)
	watched(t, n.Watch, nil)("0, 2, 0, 5", n.Add(ctx, 2), n.Add(ctx, -2), n.Add(ctx, 5))
	watched(t, g.Watch, nil)("0, 2, 5", g.Add(ctx, 2), g.Add(ctx, 0), g.AddOnce(ctx, new(variable.Once), 3))
	require.ErrorContains(t, g.AddOnce(ctx, nil, 3), "the Once is nil")
	watched(t, b.Watch, nil)("0, 5, 3", b.Add(ctx, 5), b.Give(ctx, 7, 1), b.Take(ctx, 2))

	ew := lights.On(p)
	dw := alarm.On(p)
	watched(t, ew.Watch, nil)("false, true, false", ew.Enable(ctx), ew.Disable(ctx))
	watched(t, dw.Watch, nil)("false, true, false", dw.Enable(ctx), dw.Disable(ctx))

	r := title.On(p)
	mv := answerFunc.On(p)
	of := release.On(p)
	watched(t, r.Watch, nil)(", b, a", r.Set(ctx, "b"), r.Set(ctx, "a"))
	watched(t, mv.Watch, nil)("[], [b], [a]", mv.Set(ctx, "b"), mv.Set(ctx, "a"))
	watched(t, of.Watch, func(r *crdt.MaxRegister[int64]) any {
		v, _ := r.Get()
		return v
	})(
		"0, 2, 3", of.Join(ctx, version(2)), of.Join(ctx, version(1)), of.Join(ctx, version(3)))

	s := tags.On(p)
	rw := banned.On(p)
	gs := seen.On(p)
	const changes = "{[] []}, {[a] []}, {[b] [a]}, {[a] []}"
	watched(t, s.Watch, nil)(changes, s.Add(ctx, "a"), s.Add(ctx, "a"), s.Change(ctx, []string{"b"}, []string{"a"}), s.Add(ctx, "a"))
	watched(t, rw.Watch, nil)(changes, rw.Add(ctx, "a"), rw.Add(ctx, "a"), rw.Change(ctx, []string{"b"}, []string{"a"}), rw.Add(ctx, "a"))
	watched(t, gs.Watch, nil)("{[] []}, {[a] []}, {[b] []}", gs.Add(ctx, "a"), gs.Add(ctx, "a", "b"))

	m := prices.On(p)
	or := carts.On(p)
	watched(t, m.Watch, nil)("{[] []}, {[{a 1}] []}, {[{a 2}] [{a 1}]}, {[] [{a 2}]}", m.Set(ctx, "a", 1), m.Set(ctx, "a", 2), m.Remove(ctx, "a"))
	one := func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] { return n.Add(as, 1) }
	watched(t, or.Watch, func(m *crdt.ORMap[string, *crdt.CounterStore]) any { return m.Len() })(
		"0, 1, 2, 1", or.Update(ctx, "a", one), or.Update(ctx, "b", one), or.Remove(ctx, "a"))
}

func TestAWatchOutlivesEachSilo(t *testing.T) {
	t.Parallel()
	onSilos(t, 3, func(t *testing.T, c *graintest.Cluster) {
		values := make(chan uint64)
		go func() {
			defer close(values)

			for n, err := range shown.On(c).Watch(t.Context(), nil) {
				assert.NoError(t, err)
				values <- n
				if n == 3 {
					return
				}
			}
		}()

		require.Zero(t, <-values)
		for i := range 3 {
			synctest.Wait()
			c.Kill(i)
			require.NoError(t, shown.On(c.Silo((i+1)%3)).Add(variable.WithLevel(t.Context(), variable.Majority), 1))
			require.EqualValues(t, i+1, <-values)
			c.Restart(i)
		}
	})
}

func TestACursorBelongsToOneVariable(t *testing.T) {
	t.Parallel()
	onSilos(t, 1, func(t *testing.T, c *graintest.Cluster) {
		var at variable.Cursor
		first := func(key int64) (err error) {
			for _, err = range hitsBy.At(c, key).Watch(t.Context(), &at) {
				break
			}
			return err
		}
		require.NoError(t, first(1))
		require.ErrorContains(t, at.UnmarshalBinary([]byte{0xff}), "not a cursor")
		require.ErrorContains(t, first(2), "the cursor belongs to test.hits-by/1")
	})
}
