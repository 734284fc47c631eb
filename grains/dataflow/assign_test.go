package dataflow_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestTheRecordOfAssignStaysShort(t *testing.T) {
	var (
		score = variable.Counter("score")
		board = variable.Set[string]("board")
		show  = dataflow.Process("show", func(ctx context.Context, t *dataflow.Turn) error {
			n, err := score.On(t).Value(ctx)
			if err != nil {
				return err
			}
			return board.On(t).Assign(ctx, slices.Values([]string{fmt.Sprint(n)}))
		})
	)

	inBubble(t, func(t *testing.T) {
		c := graintest.Start(t, 3, []grains.Kind{variable.CounterKind(score), variable.SetKind(board, textCodec), show.Kind()})
		ctx := t.Context()
		at := c.Silo(holder(c, "show", ""))
		total := 0
		entriesAfter := func(changes int) int {
			for range changes {
				require.NoError(t, score.On(at).Add(ctx, 1))
				time.Sleep(10 * time.Millisecond)
			}

			total += changes
			becomes(t, board.On(at).All, fmt.Sprint(total))
			entries, err := record.Read(ctx, wire.Of(at), "show", "")
			require.NoError(t, err)
			return len(entries)
		}
		require.Less(t, entriesAfter(100), 40)

		away := (holder(c, "show", "") + 1) % 3
		c.Kill(away)
		time.Sleep(10 * time.Second)
		require.Greater(t, entriesAfter(50), 45, "a replica that is down may hold any of them")

		c.Restart(away)
		c.Settle()
		c.Advance(11 * time.Minute) // the process may have moved, and its successor waits before it forgets
		require.Less(t, entriesAfter(3), 10)
	})
}
