package scaledown

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// After a power cut, one silo serves before the others. If it stops at once, it must not assume that the whole cluster stops.
func TestTheFirstSiloAfterAnOutageHandsOverOrSaysSo(t *testing.T) {
	simulate(t, 5, func(t *testing.T, s *site) {
		const n = 100
		fill(t.Context(), t, s.Silos[0], banned, n)
		s.Kill()
		time.Sleep(time.Minute)
		s.Network.Delay(func(string, string) time.Duration { return 20 * time.Millisecond })

		var first int
		var stopped error
		var once sync.Once
		var starting sync.WaitGroup
		for i := range s.Silos {
			starting.Go(func() {
				if !assert.NoError(t, s.Start(t.Context(), i)) {
					return
				}

				once.Do(func() {
					first = i
					starting.Go(func() { stopped = s.terminate(i) })
				})
			})
		}
		starting.Wait()

		if stopped != nil {
			require.ErrorIs(t, stopped, silo.ErrNotHandedOver)
			require.NoError(t, s.Start(t.Context(), first))
			require.NoError(t, s.drain(first))
		}

		time.Sleep(2 * forget)
		require.False(t, s.hasStore(first))
		requireFilled(t, s.Silos[(first+1)%len(s.Silos)], banned, n)
	})
}
