package devices

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// The first try is on a slow way to the replica. The repetition takes a quick one.
func TestATakeThatWasRefusedTakesNothingLater(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		ctx := t.Context()
		c.Delay(0, 2, 1500*time.Millisecond)

		// Only a take whose replica is silo 2 is repeated. Placement is random, so twelve keys may have no such replica.
		repeated := 0
		for key := 0; key < 12 || repeated == 0 && key < 60; key++ {
			seats := func(at variable.Place) *variable.BoundedCounterHandle { return Seats.At(at, fmt.Sprint(key)) }
			var dials atomic.Int32
			first := c.Silo(0).EdgePipe("ada")
			n := must(edge.Open(ctx, edge.Config{Grains: Shared(), Sync: "wss://silo/edge", Dial: func(context.Context, string) (session.Conn, error) {
				if dials.Add(1) == 1 {
					return first, nil
				}
				return c.Silo(1).EdgePipe("ada"), nil
			}}))
			require.NoError(t, n.Hold(ctx, seats(n)))

			time.AfterFunc(50*time.Millisecond, func() { _ = first.Close() })
			var once variable.Once
			err := seats(n).TakeOnce(ctx, &once, 1)
			for ; errors.Is(err, grains.ErrUnknown); repeated++ {
				time.Sleep(200 * time.Millisecond)
				err = seats(n).TakeOnce(ctx, &once, 1)
			}

			require.ErrorAs(t, err, new(*crdt.NoRights))
			require.NoError(t, seats(c.Silo(1)).Add(ctx, 1))
			time.Sleep(3 * time.Second)
			require.EqualValues(t, 1, must(seats(c.Silo(1)).Count(ctx)), key)
			require.NoError(t, n.Close())
		}

		require.Positive(t, repeated)
	})
}
