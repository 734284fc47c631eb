package operators

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestPagesWhileRowsChangeAndTheOperatorMoves(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		place(t, c, "north", 10, 20, 30, 40, 50, 60)
		place(t, c, "south", 45)
		next := ""
		turn := func(total int, want ...int64) {
			t.Helper()

			time.Sleep(time.Second)
			page, err := dataflow.In(c, newest, "north").Page(t.Context(), next, 2)
			require.NoError(t, err)

			var keys []int64
			for _, row := range page.Items {
				keys = append(keys, row.Key)
			}

			require.Equal(t, want, keys)
			require.Equal(t, total, page.Total)
			next = page.Next
		}

		turn(6, 60, 50)
		require.NoError(t, GetOrder(c, 50).Clear(t.Context())) // the item of the cursor
		require.NoError(t, GetOrder(c, 40).Set(t.Context(), Details{Shop: "north"}))
		place(t, c, "north", 70, 80, 35)
		turn(7, 35, 30)
		owner, _ := c.View().Owner(wire.NewID(flowhost.NodeKind, "newest"))
		c.Kill(slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() == owner.Addr }))
		turn(7, 20, 10)
		require.Empty(t, next)
	})
}

func TestBadCursorsAndSizesAreRefused(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		place(t, c, "north", 1, 2)
		time.Sleep(time.Second)
		north := dataflow.In(c, newest, "north")
		first, err := north.Page(ctx, "", 1)
		require.NoError(t, err)

		for _, size := range []int{-1, 0, dataflow.MaxPage + 1} {
			_, err = north.Page(ctx, "", size)
			require.ErrorContains(t, err, "ask for 1 to 10000")
		}

		for _, cursor := range []string{"?", "a", "a____", first.Next[:len(first.Next)-4]} {
			_, err = north.Page(ctx, cursor, 1)
			require.ErrorContains(t, err, "is not the Next of a page", cursor)
		}

		_, err = dataflow.In(c, newest, "south").Page(ctx, first.Next, 1)
		require.ErrorContains(t, err, "is not the Next of a page of this group")
		_, err = dataflow.In(c, top, 0).Page(ctx, "", 1)
		require.ErrorContains(t, err, "apply a flow.OrderBy to it")

		_, err = dataflow.In(c, flow.OrderBy("unlisted", odd, parity, ascending), 0).Page(ctx, "", 1)
		require.ErrorIs(t, err, grains.ErrNoSuchKind)
	})
}

func TestPagesEndWhereAMessageIsFull(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		long := strings.Repeat("x", 150<<10) // twice in each entry
		place(t, c, long, 1, 2, 3, 4)
		time.Sleep(time.Second)
		first, err := dataflow.In(c, newest, long).Page(t.Context(), "", 4)
		require.NoError(t, err)
		second, err := dataflow.In(c, newest, long).Page(t.Context(), first.Next, 4)
		require.NoError(t, err)
		require.Equal(t, []int{3, 1, 0}, []int{len(first.Items), len(second.Items), len(second.Next)})
	})
}
