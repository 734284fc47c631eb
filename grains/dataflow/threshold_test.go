package dataflow_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Lasp's threshold read: a reader waits for a value that a process derives from writes elsewhere.
func TestThresholdReadWaitsForADerivedValue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		fans := variable.GSet[string]("fans")
		enrol := dataflow.ForEach("enrol", Favorites, func(ctx context.Context, t *dataflow.Turn, user string) error {
			return fans.On(t).Add(ctx, user)
		})
		c := graintest.Start(t, 3, append(kinds(), variable.GSetKind(fans, textCodec), enrol.Kind()))
		returned := make(chan error, 1) // one: its result
		go func() { returned <- fans.On(c).Await(ctx, variable.AtLeast(3)) }()

		for i, user := range []string{"alice", "bob", "alice", "carol"} {
			require.Empty(t, returned)
			require.NoError(t, Favorites.At(c.Silo(i%3), user).Add(ctx, "barolo"))
			time.Sleep(time.Second)
		}

		require.Len(t, returned, 1)
		require.NoError(t, <-returned)
		first, err := variable.AwaitAny(ctx, fans.On(c).Holds("dave"), fans.On(c).Holds("bob"))
		require.NoError(t, err)
		require.Equal(t, 1, first)
	})
}
