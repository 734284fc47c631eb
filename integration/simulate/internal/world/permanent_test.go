//go:build faults

package world

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// Tunings belong to the process, so this test is not parallel.
func TestOnlyAFaultThatHealsMakesALinkSlowerThanTheTimeoutForALeader(t *testing.T) {
	defer func() { require.NoError(t, tuning.Set("")) }()

	tooShort := map[int]int{}
	for permanent := range 2 {
		for seed := range uint64(50) {
			require.NoError(t, tuning.Set(""))
			require.NoError(t, tuning.Set(randomTunings(seed, plan.Plan{"permanent": permanent})))
			if min(tuning.Get().AskTime, tuning.Get().LeaderTime) <= slowestLink {
				tooShort[permanent]++
			}
		}
	}

	require.Positive(t, tooShort[0])
	require.Zero(t, tooShort[1])
}
