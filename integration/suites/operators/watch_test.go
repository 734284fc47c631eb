package operators

import (
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/stretchr/testify/require"
)

func TestAGrainAnswersWhileItsStreamWatchesAVariable(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		p := GetPoll(c, "lunch")
		want := uint64(0)
		began := time.Now()

		for got, err := range p.Results(t.Context()) {
			require.NoError(t, err)
			require.Equal(t, want, got)
			want++
			if want > 3 {
				break
			}

			require.NoError(t, p.Vote(t.Context()))
		}

		require.EqualValues(t, 4, want)
		require.Less(t, time.Since(began), time.Second)
	})
}
