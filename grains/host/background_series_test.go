package host_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// takeEvent runs a script, and answers as a method that receives events does.
var takeEvent = wire.Method[int64, bool]{
	Number: 77, Name: "TakeEvent", Args: wire.IntCodec[int64](), Result: wire.BoolCodec[bool](),
	Do: func(ctx context.Context, impl any, n int64) (bool, error) {
		_, err := run.Do(ctx, impl, n)
		return true, err
	},
}

func init() { moreMethods = append(moreMethods, &takeEvent) }

type engineWithEvents struct{ wire.Engine }

func (engineWithEvents) Events() wire.EventLog { return undeletedEvents{} }

type undeletedEvents struct{ wire.EventLog }

func (undeletedEvents) DeletedLately(string) bool { return false }

// seriesOfThree makes three calls, of which the second does something.
func (w *world) seriesOfThree(key string, second func(*grain)) (passed int32, err error) {
	for _, n := range w.silos {
		n.host.Engine = engineWithEvents{n.host.Engine}
	}

	w.scripts = []script{
		func(context.Context, *grain) error { return nil },
		func(_ context.Context, g *grain) error {
			second(g)
			return nil
		},
	}

	series := &wire.Series{Args: [][]byte{takeEvent.Args.Append(nil, 1), takeEvent.Args.Append(nil, 0)}}
	_, err = wire.Try(w.t.Context(), wire.NewRef(w.silos[0], kindName, key), &takeEvent, 0, wire.Background{Series: series})
	return series.Passed.Load(), err
}

func TestACallOfASeriesThatDidNotRunHasNotPassed(t *testing.T) {
	t.Parallel()
	eachPlaceInABubble(t, func(t *testing.T, w *world, key string) {
		passed, err := w.seriesOfThree(key, func(g *grain) { grains.Deactivate(g) })
		require.NoError(t, err)
		require.EqualValues(t, 1, passed)
	})
}

func TestASeriesEndsAtATurnThatHasLostItsLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k := keep(t, 1, 1)
		passed, err := k.seriesOfThree(k.key(0, 0), func(*grain) { k.lapse() })
		require.ErrorIs(t, err, wire.ErrUnknown)
		require.EqualValues(t, 1, passed)
	})
}
