package dataflow_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	notes  = variable.By[string](variable.Set[string]("notes", variable.Everywhere, variable.Split(2)))
	pinned = variable.Set[string]("pinned", variable.Everywhere)
	texts  = flow.Map("texts", flow.Each(notes), func(e flow.Entry[string, string]) string { return e.Value })
	board  = flow.Union("board", texts, flow.From(pinned))
)

func startBoard(t *testing.T) *graintest.Cluster {
	text := wire.StringCodec[string]()
	c := graintest.Start(t, 3, []grains.Kind{
		variable.SetKindBy(notes, text), variable.SetKind(pinned, text), wire.NewNode(texts, text, 1), wire.NewNode(board, text, 2),
	})
	time.Sleep(time.Second) // A silo serves variables by itself only once it has caught up with the first silo.

	return c
}

// soon reports whether a condition comes true within 30 seconds.
func soon(holds func() bool) bool {
	for end := time.Now().Add(30 * time.Second); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}

	return true
}

// shows reports whether the board at p comes to have these texts, which are sorted.
func shows(t *testing.T, p variable.Place, want ...string) bool {
	return soon(func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		all, err := dataflow.On(p, board).All(ctx)
		return err == nil && slices.Equal(want, slices.Sorted(all))
	})
}

// cutAndWrite cuts one silo off and writes on both sides. It reports whether the board of that silo follows.
func cutAndWrite(t *testing.T, c *graintest.Cluster, alone int) bool {
	ctx := t.Context()
	one := c.Silo(alone)
	two := c.Silo((alone + 1) % 3)
	require.NoError(t, notes.At(c, "a").Add(variable.WithLevel(ctx, variable.All), "before", "doomed"))

	for _, p := range []variable.Place{c, one, two} {
		require.True(t, shows(t, p, "before", "doomed"))
	}

	c.Partition(alone)
	require.NoError(t, notes.At(one, "a").Change(ctx, []string{"minority"}, []string{"doomed"}))
	require.NoError(t, pinned.On(one).Add(ctx, "pin"))
	require.NoError(t, notes.At(two, "b").Add(ctx, "majority"))

	for _, p := range []variable.Place{two, c.Silo((alone + 2) % 3)} { // the second has not read before
		require.True(t, shows(t, p, "before", "doomed", "majority"))
	}

	return shows(t, one, "before", "minority", "pin")
}

func TestViewsFollowTheirSideOfAPartition(t *testing.T) {
	t.Parallel()
	for alone := range 3 {
		t.Run(fmt.Sprint("silo ", alone), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startBoard(t)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				var born, died []string
				var ended error
				var watch sync.WaitGroup
				watch.Go(func() {
					for change, err := range dataflow.On(c.Silo(alone), board).Watch(ctx) {
						born, died, ended = append(born, change.Born...), append(died, change.Died...), err
					}
				})

				require.True(t, cutAndWrite(t, c, alone))
				time.Sleep(15 * time.Second) // the majority removes the silo, which has to join again
				require.NoError(t, pinned.On(c.Silo(alone)).Add(ctx, "late"))
				require.True(t, shows(t, c.Silo(alone), "before", "late", "minority", "pin"))

				c.Heal()
				c.Settle()
				want := []string{"before", "late", "majority", "minority", "pin"}
				for i, p := range []variable.Place{c.Silo(0), c.Silo(1), c.Silo(2), c} {
					require.True(t, shows(t, p, want...), "place %d", i)
					require.True(t, soon(func() bool { return !isLocal(t, p, "board") }), "place %d returns to the operator", i)
				}

				require.NoError(t, notes.At(c, "a").Remove(ctx, "before"))
				require.True(t, shows(t, c.Silo(alone), want[1:]...))
				synctest.Wait()
				cancel()
				watch.Wait()
				require.ErrorIs(t, ended, context.Canceled)
				require.ElementsMatch(t, append(want, "doomed"), born)
				require.Equal(t, []string{"doomed", "before"}, died)
			})
		})
	}
}

func TestViewStandsStillWithoutLocalComputation(t *testing.T) {
	t.Parallel()
	faults.Need(t)

	synctest.Test(t, func(t *testing.T) {
		c := startBoard(t)
		owner, _ := c.View().Owner(wire.NewID(flowhost.NodeKind, "board"))
		alone := 0
		if c.Silo(0).Addr() == owner.Addr {
			alone = 1
		}

		setFault(c.Silo(alone), "neverLocal")
		require.False(t, cutAndWrite(t, c, alone))
	})
}

// The silo reaches the operator all the time, because that is its own. The majority starts another one, which lacks its writes.
func TestSiloThatIsCutOffWithItsOperatorKeepsItsWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startBoard(t)
		owner, _ := c.View().Owner(wire.NewID(flowhost.NodeKind, "pinned"))
		alone := slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() == owner.Addr })
		s := c.Silo(alone)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		next, stop := iter.Pull2(dataflow.On(s, flow.From(pinned)).Watch(ctx))
		defer stop()

		born := func(want ...string) {
			t.Helper()
			change, err, _ := next()
			require.NoError(t, err)
			require.Empty(t, change.Died)
			require.ElementsMatch(t, want, change.Born)
		}

		born()
		c.Partition(alone)
		require.NoError(t, pinned.On(s).Add(ctx, "minority"))
		require.NoError(t, pinned.On(c.Silo((alone+1)%3)).Add(ctx, "majority"))
		born("minority")
		time.Sleep(15 * time.Second)
		require.True(t, isLocal(t, s, "pinned"))

		c.Heal()
		c.Settle()
		born("majority")
		require.True(t, soon(func() bool { return !isLocal(t, s, "pinned") }))
		require.NoError(t, pinned.On(c).Add(ctx, "after"))
		born("after")
	})
}
