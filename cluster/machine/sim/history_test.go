package sim_test

import (
	"fmt"
	"hash/fnv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// Tests keep the seeds that once found a fault. So a seed must give the same run after every change of this package.
func TestSeedsKeepTheirRuns(t *testing.T) {
	t.Parallel()

	sum := fnv.New64a()
	for seed := uint64(1); seed <= 5; seed++ {
		s := sim.New(seed, sim.Config[int]{Loss: 0.1, Duplicate: 0.1, Trace: 100_000})
		for id := machine.NodeID(1); id <= 3; id++ {
			s.AddNode(id, func(env *sim.Env[int]) sim.Handler[int] {
				env.Every(20*time.Millisecond, func() { env.Send(1+id%3, env.Rand().IntN(4)) })
				return sim.HandlerFunc[int](func(from machine.NodeID, n int) {
					if n > 0 {
						env.Append(n, func() { env.Send(from, n-1) })
					}
				})
			})
		}

		often := 300 * time.Millisecond
		s.Disturb(time.Second, sim.Faults{Partition: often, OneWay: often, Crash: often, Pause: often, Lasting: 50 * time.Millisecond})
		s.RunFor(2 * time.Second)
		fmt.Fprint(sum, s.Trace(), s.Counts())
	}

	require.Equal(t, "545cf5869bb8226e", fmt.Sprintf("%x", sum.Sum64()))
}
