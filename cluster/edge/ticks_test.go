package edge

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

func TestAnIdleNodeTicksSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var readings atomic.Int64 // each tick reads the clock once
		n, err := Open(t.Context(), Config{
			Grains: []grains.Kind{variable.CounterKind(clicks)},
			Now: func() time.Time {
				readings.Add(1)
				return time.Now()
			},
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()

		n.step(func(m *device.Machine) {
			err = m.Connect(device.Welcome{Cluster: "c", Now: time.Now().UnixNano(), MaxMessage: 1 << 20})
			n.startTicks(n.lifetime)
		})

		require.NoError(t, err)
		ticksIn := func(d time.Duration) int64 {
			readings.Store(0)
			time.Sleep(d)
			synctest.Wait()
			return readings.Load()
		}
		require.EqualValues(t, 2, ticksIn(2*device.IdleTickTime))

		require.NoError(t, clicks.On(n).Add(t.Context(), 1))
		require.EqualValues(t, 8, ticksIn(8*device.TickTime))
		require.NotEmpty(t, n.Pending()[0].Waits, "it has noticed that the silo does not answer")
	})
}
