package scheduling

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

var rooms = flag.Int("rooms", 200, "the number of grains in the tests of many grains")

// inEachRoom calls do for many rooms at a time.
func (f *fixture) inEachRoom(do func(i int, key string) error) {
	var calls errgroup.Group
	calls.SetLimit(256)

	for i := range *rooms {
		calls.Go(func() error { return do(i, fmt.Sprint(i)) })
	}

	require.NoError(f.t, calls.Wait())
}

func TestManyDelayedCallsAreDueAtOnce(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		due := in(time.Hour)
		ids := make([]int64, *rooms)
		f.inEachRoom(func(i int, key string) error {
			ids[i] = f.newID()
			return GetRoom(grains.Delayed(f, "ring", due), key).Ring(f.ctx, ids[i])
		})

		f.Advance(time.Until(due) - time.Second)
		time.Sleep(5 * time.Second)

		for _, id := range ids {
			f.requireRanAt(id, due)
		}
	})
}

func TestManyGrainsThatAreAlwaysActiveReturnAtOnce(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.inEachRoom(func(_ int, key string) error { return grains.SetAlwaysActive(f.ctx, GetRoom(f, key)) })
		f.Advance(time.Hour)

		requireActive := func() {
			f.Settle()
			time.Sleep(5 * time.Second)
			f.inEachRoom(func(_ int, key string) error { return GetRoom(grains.IfActive(f), key).Ping(f.ctx) })
		}
		requireActive()

		f.Kill(0)
		requireActive()

		f.Restart(0)
		f.restartAll()
		requireActive()
	})
}
