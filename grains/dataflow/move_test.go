package dataflow_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type pair = flow.Entry[string, string]

var (
	Euros  = variable.By[string](variable.Counter("euros"))
	Cents  = variable.By[string](variable.Counter("cents"))
	Labels = variable.Map[string, string]("labels")
	Titles = variable.Map[string, string]("titles")

	moveWords  = dataflow.Move("words-to-signs", Words, Signs, strings.ToUpper)
	moveEuros  = dataflow.MoveEach("euros-to-cents", Euros, Cents, func(_ string, n int64) int64 { return 100 * n })
	moveLabels = dataflow.Move("labels-to-titles", Labels, Titles, func(e pair) pair { return pair{Key: e.Key, Value: strings.ToUpper(e.Value)} })
)

func oldKinds() []grains.Kind {
	return []grains.Kind{variable.SetKind(Words, textCodec), variable.CounterKindBy(Euros), variable.MapKind(Labels, textCodec, textCodec)}
}

func newKinds() []grains.Kind {
	return []grains.Kind{variable.SetKind(Signs, textCodec), variable.CounterKindBy(Cents), variable.MapKind(Titles, textCodec, textCodec)}
}

func movingKinds(moves ...dataflow.Rule) []grains.Kind {
	kinds := slices.Concat(oldKinds(), newKinds())
	for _, m := range moves {
		kinds = append(kinds, m.Kind())
	}
	return kinds
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// moved waits until nothing is left to transfer.
func moved(t *testing.T, c grains.Caller, moves ...dataflow.Rule) {
	t.Helper()
	for _, m := range moves {
		require.EventuallyWithT(t, func(e *assert.CollectT) {
			left, err := dataflow.Unmoved(t.Context(), c, m)
			require.NoError(e, err)
			require.Zero(e, left)
		}, 2*time.Minute, 500*time.Millisecond)
	}
}

// everywhere returns a context for all replicas.
func everywhere(t *testing.T) context.Context { return variable.WithLevel(t.Context(), variable.All) }

func TestAMoveThroughARollingUpgrade(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		moves := []dataflow.Rule{moveWords, moveEuros, moveLabels}
		c := graintest.Start(t, 3, oldKinds())
		ctx := t.Context()
		all := everywhere(t)
		require.NoError(t, Words.On(c).Add(all, "a", "A", "b", "c", "d"))
		require.NoError(t, Euros.At(c, "ada").Add(all, 3))
		require.NoError(t, Euros.At(c, "bob").Add(all, 4))
		for _, k := range []string{"plain", "edited", "deleted", "later", "gone"} {
			require.NoError(t, Labels.On(c).Set(all, k, "old"))
		}
		old := c.Device("ada")
		require.NoError(t, old.Hold(ctx, Words.On(old), Labels.On(old)))
		old.Disconnect()

		// A new device writes before the migration does, and pushes that write afterwards.
		time.Sleep(time.Second)
		early := c.DeviceWith("ada", edge.Config{Grains: newKinds()})
		early.Disconnect()
		require.NoError(t, Titles.On(early).Set(ctx, "edited", "new"))
		require.NoError(t, Titles.On(early).Remove(ctx, "deleted"))

		c.Upgrade(0, movingKinds(moves...))
		require.NoError(t, Euros.At(c.Silo(1), "ada").Add(ctx, 1))
		require.Equal(t, 2, must(dataflow.Unmoved(ctx, c.Silo(0), moveEuros)))
		c.Upgrade(1, movingKinds(moves...))
		c.Upgrade(2, movingKinds(moves...))
		s := c.Silo(0)
		moved(t, s, moves...)
		becomes(t, Signs.On(s).All, "A", "B", "C", "D")

		early.Connect()
		require.NoError(t, early.Flush(ctx))
		require.NoError(t, Signs.On(s).Change(all, []string{"own"}, []string{"B"}))
		require.NoError(t, Cents.At(s, "ada").Add(all, 7))
		require.NoError(t, Titles.On(s).Set(all, "later", "new"))
		time.Sleep(time.Second)
		require.NoError(t, Words.On(old).Change(ctx, []string{"e"}, []string{"a", "c"}))
		require.NoError(t, Euros.At(old, "bob").Add(ctx, -4))
		require.NoError(t, Labels.On(old).Set(ctx, "later", "newest"))
		require.NoError(t, Labels.On(old).Remove(ctx, "gone"))
		for i := range 3 {
			c.Kill(i)
			time.Sleep(5 * time.Second)
			c.Restart(i)
			c.Settle()
		}
		old.Connect()
		require.NoError(t, old.Flush(ctx))
		time.Sleep(time.Second)
		moved(t, c.Silo(0), moves...)

		check := func() {
			t.Helper()
			time.Sleep(time.Second)
			s := c.Silo(1)
			require.ElementsMatch(t, []string{"A", "D", "E", "own"}, slices.Collect(must(Signs.On(s).All(all))))
			require.EqualValues(t, 407, must(Cents.At(s, "ada").Value(all)))
			require.Zero(t, must(Cents.At(s, "bob").Value(all)))
			require.Equal(t, map[string]string{"plain": "OLD", "edited": "new", "later": "NEWEST"}, maps.Collect(must(Titles.On(s).All(all))))
		}
		check()
		renamed := dataflow.MoveEach("renamed", Euros, Cents, func(_ string, n int64) int64 { return 100 * n })
		for i := range 3 {
			c.Upgrade(i, movingKinds(renamed))
		}
		check()
	})
}

// The silo that runs the migration loses the answers of the others in the middle of it, and then dies.
func TestAMoveGoesOnWhereItsSiloDied(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const n = 3000
		var converted atomic.Int64
		midway := make(chan struct{})
		letters := variable.Counter("letters")
		count := dataflow.Move("count", Words, letters, func(string) int64 {
			if converted.Add(1) == n/3 {
				close(midway)
			}
			return 1
		})

		index := dataflow.Move("index", Words, Titles, func(w string) pair { return pair{Key: w, Value: strings.Repeat(w, 20)} })
		kinds := append(movingKinds(count, index, moveWords), variable.CounterKind(letters))
		c := graintest.StartWith(t, graintest.Config{Silos: 3, MaxMessage: 16 << 10, Grains: kinds})
		all := everywhere(t)
		first := holder(c, "count", "")
		other := (first + 1) % 3
		c.Delay(other, first, 50*time.Millisecond)
		c.Delay((first+2)%3, first, 50*time.Millisecond)

		for part := range slices.Chunk(numbered("w", n), 500) {
			require.NoError(t, Words.On(c.Silo(other)).Add(t.Context(), part...))
		}

		<-midway
		time.Sleep(60 * time.Millisecond)
		c.Kill(first)
		c.Heal()
		time.Sleep(10 * time.Second)
		_, err := dataflow.Unmoved(t.Context(), c, count)
		require.Error(t, err, "the silo that is down may have a write that no other has")

		c.Restart(first)
		c.Settle()
		moved(t, c, count, index, moveWords)
		time.Sleep(time.Second)
		require.EqualValues(t, n, must(letters.On(c).Value(all)))
		require.Len(t, maps.Collect(must(Titles.On(c).All(all))), n)

		becomes(t, Signs.On(c).All, numbered("W", n)...)

		before := converted.Load()
		require.NoError(t, Words.On(c).Change(all, []string{"new"}, []string{"w7"}))
		moved(t, c.Silo(0), index, moveWords)
		require.EqualValues(t, 1, converted.Load()-before, "a change converts only what it adds")
	})
}

// Two silos run a migration at once while its key changes hands. Two migrations of one pair do the same all the time.
func TestTwoRunsOfAMoveCountOnce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		twin := dataflow.MoveEach("twin", Euros, Cents, func(_ string, n int64) int64 { return 100 * n })
		c := graintest.Start(t, 3, movingKinds(moveEuros, twin))
		all := everywhere(t)

		for i := range 3 {
			c.Delay(i, (i+1)%3, 5*time.Millisecond)
		}

		for i := range 300 {
			require.NoError(t, Euros.At(c.Silo(i%3), fmt.Sprint(i%2)).Add(t.Context(), 1))
			time.Sleep(40 * time.Millisecond)
		}

		moved(t, c, moveEuros)
		time.Sleep(time.Second)
		require.EqualValues(t, 15000, must(Cents.At(c, "0").Value(all)))
		require.EqualValues(t, 15000, must(Cents.At(c, "1").Value(all)))

		entries := must(record.Read(all, wire.Of(c.Silo(0)), `move "euros" "cents"`, "0"))
		require.NotEmpty(t, entries)
		require.Less(t, len(entries), 60, "the record follows the state, and not its history")
	})
}

func TestMovesBetweenOtherTypes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var (
			grown, banned = variable.GSet[string]("grown"), variable.RWSet[string]("banned")
			name, motto   = variable.Register[string]("name"), variable.Register[string]("motto")
			views, total  = variable.GCounter("views"), variable.GCounter("total")
			carts         = variable.ORMap[string, *crdt.CounterStore]("carts")
			initial       = func(w string) pair { return pair{Key: w[:1], Value: w} }
			moves         = []dataflow.Rule{
				dataflow.Move("1", grown, banned, strings.ToUpper),
				dataflow.Move("2", banned, Labels, initial),
				dataflow.Move("3", name, motto, strings.ToUpper),
				dataflow.Move("4", views, total, func(n uint64) uint64 { return 2 * n }),
				dataflow.Move("5", carts, Signs, strings.ToUpper),
				dataflow.Move("6", Labels, Words, func(e pair) string { return e.Value }),
			}
		)

		c := graintest.Start(t, 1, append(movingKinds(moves...),
			variable.GSetKind(grown, textCodec), variable.RWSetKind(banned, textCodec), variable.RegisterKind(name, textCodec),
			variable.RegisterKind(motto, textCodec), variable.GCounterKind(views), variable.GCounterKind(total),
			variable.ORMapKind(carts, textCodec, crdt.CounterStoreCodec()),
		))

		ctx := t.Context()
		one := func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] { return n.Add(as, 1) }
		for i, word := range []string{"ant", "ape"} {
			require.NoError(t, grown.On(c).Add(ctx, word))
			require.NoError(t, name.On(c).Set(ctx, word))
			require.NoError(t, views.On(c).Add(ctx, 5))
			require.NoError(t, carts.On(c).Update(ctx, word, one))
			time.Sleep(time.Second)
			moved(t, c, moves...)
			becomes(t, Words.On(c).All, strings.ToUpper(word))
			value, _, err := motto.On(c).Value(ctx)
			require.NoError(t, err)
			require.Equal(t, strings.ToUpper(word), value)
			require.EqualValues(t, 10*(i+1), must(total.On(c).Value(ctx)))
		}

		require.NoError(t, carts.On(c).Remove(ctx, "ant"))
		becomes(t, Signs.On(c).All, "APE")
		require.NoError(t, banned.On(c).Remove(ctx, "APE"))
		becomes(t, Words.On(c).All, "ANT") // it has the same key
		require.NoError(t, banned.On(c).Remove(ctx, "ANT"))
		becomes(t, Words.On(c).All)

		_, err := dataflow.Unmoved(ctx, c, dataflow.Bind("paint", Upper, Signs))
		require.ErrorContains(t, err, "is not a move")
	})
}
