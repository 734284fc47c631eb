package host_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Two busy grains stand out among thousands that are called once, and are forgotten when their calls end.
func TestHotGrains(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := single(t, grainhost.Config{}, wire.KindOptions{})
		n, ctx := w.silos[0], t.Context()
		time.Sleep(5 * time.Second)
		require.Empty(t, n.host.Hot())

		for i := range 5000 {
			for _, key := range []string{"hot", "hot", "warm", fmt.Sprint(i)} {
				require.NoError(t, w.call(ctx, n, key, nothing))
			}
		}

		time.Sleep(5 * time.Second)
		hot := n.host.Hot()
		require.Len(t, hot, 2)
		require.Equal(t, []string{"hot", "warm"}, []string{hot[0].ID.Key(), hot[1].ID.Key()})
		require.InEpsilon(t, 2000, hot[0].Calls, 0.25) // nine standard deviations
		require.InEpsilon(t, 1000, hot[1].Calls, 0.25) // six
		require.Equal(t, hot, n.host.Hot(), "a second reader sees the same")
		require.Equal(t, 5002, n.host.Len())

		for range 20 {
			require.NoError(t, w.call(ctx, n, "mild", nothing))
		}

		time.Sleep(5 * time.Second)
		require.Equal(t, []grainhost.HotGrain{{ID: wire.NewID(kindName, "mild"), Calls: 4}}, n.host.Hot(), "few calls are counted exactly")
		require.NoError(t, n.host.Stop(ctx))
	})
}
