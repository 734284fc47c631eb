package crdt_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
)

func TestSpentSumsDecrementsAndSaturates(t *testing.T) {
	t.Parallel()

	require.Zero(t, (*crdt.BoundedCounter)(nil).Spent())
	c := crdt.NewBoundedCounter()
	other := crdt.NewBoundedCounter()
	for _, step := range []struct {
		actor crdt.Actor
		op    crdt.BoundedCounterOp
		spent uint64
	}{
		{1, crdt.BoundedCounterOp{Inc: 10, Give: 4, To: 2}, 0},
		{1, crdt.BoundedCounterOp{Dec: 2}, 2},
		{2, crdt.BoundedCounterOp{Dec: 3}, 5},
		{3, crdt.BoundedCounterOp{Inc: math.MaxUint64, Dec: math.MaxUint64}, math.MaxUint64},
	} {
		delta, err := step.op.Effect(step.actor, c)
		require.NoError(t, err)
		other.Join(delta)
		other.Join(delta)
		require.Equal(t, step.spent, c.Spent())
		require.Equal(t, step.spent, other.Spent())
	}
}
