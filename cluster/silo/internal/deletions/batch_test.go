package deletions

import (
	"context"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// laggingSilo receives a snapshot after each of its first purges.
type laggingSilo struct {
	Steps
	snapshots int
	purges    int
}

func (s *laggingSilo) StepAtAll(_ context.Context, request records.Erase) (map[string]records.Erased, error) {
	stamp := strconv.Itoa(min(s.purges, s.snapshots))
	if request.Step == records.StepPurge {
		s.purges++
	}

	return map[string]records.Erased{"a": {Store: "a", Stamp: stamp}}, nil
}

func TestAPurgeIsRepeatedAfterASiloHasReceivedASnapshot(t *testing.T) {
	t.Parallel()

	for snapshots := range maxPurges + 1 {
		silo := &laggingSilo{snapshots: snapshots}
		_, err := purgeSilos(t.Context(), silo, records.Erase{Step: records.StepPurge})

		require.Equal(t, snapshots == maxPurges, err != nil, "%d snapshots: %v", snapshots, err)
		require.Equal(t, min(snapshots+1, maxPurges), silo.purges)
	}
}
