package host

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestCutsAreBoundedInTimeAndSize(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, d := coordinator(t, faults{})
		key := commit.StateKey{Grain: wire.NewID("k", "x"), State: 1}
		_, err := c.Write(t.Context(), []commit.Read{{Key: key}}, []commit.Write{{Key: key, Value: make([]byte, 1<<20)}})
		require.NoError(t, err)
		var cuts Cuts
		take := func(block uint64, times int) commit.Moment {
			reads := make([]commit.Read, times)
			for i := range reads {
				reads[i].Key = key
			}
			return cuts.Take(d.ledger, &link.LeaderRequest{Cut: commit.ID{Seq: block}, Reads: reads}, 0).Cut
		}
		kept := func(block uint64) bool {
			return cuts.Load(d.ledger, &link.LeaderRequest{Cut: commit.ID{Seq: block}, Key: key}) != nil
		}
		require.Equal(t, commit.NoCut, take(1, 32))
		for block := range uint64(3) {
			require.Equal(t, commit.CutAt, take(1+block, 31))
		}
		require.Equal(t, []bool{false, true, true}, []bool{kept(1), kept(2), kept(3)})
		time.Sleep(cutTime + time.Second)
		require.Equal(t, []bool{false, true}, []bool{kept(2), kept(3)})
		time.Sleep(cutTime)
		require.False(t, kept(3))
	})
}

// An older leader does not order decisions, and would let a successor overtake the block that it builds on.
func TestLocksArePassedOnOnlyUnderALeaderThatTakesAll(t *testing.T) {
	t.Parallel()
	for _, takesAll := range []bool{false, true} {
		c, d := coordinator(t, faults{})
		c.Silo = true
		d.answer = func(_ commit.Command, apply func() *link.LeaderReply) *link.LeaderReply {
			reply := apply()
			reply.TakesAll = takesAll
			return reply
		}
		ctx := bounded(t, time.Minute)
		require.NoError(t, c.Atomic(ctx, write(new(int), "x"), nil))
		require.NoError(t, c.Atomic(ctx, wire.Closure{Run: func(ctx context.Context) error {
			require.Equal(t, takesAll, link.BranchOf(wire.BlockOf(ctx)).Mode&link.ModePass != 0)
			return nil
		}}, nil))
	}
}
