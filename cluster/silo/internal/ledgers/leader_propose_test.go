package ledgers

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
)

func TestAResultWithoutRoomIsInDoubt(t *testing.T) {
	t.Parallel()

	large := link.Outcome{Status: link.LeaderOK, Result: make([]byte, 600)}
	small := link.Outcome{Status: link.LeaderOK, Result: []byte{1}}
	outcomes := []link.Outcome{large, large, {Status: link.LeaderDenied, Detail: string(large.Result)}, small}
	truncateOutcomes(outcomes, 1000)
	require.Equal(t, []link.Outcome{large, {Status: link.LeaderInDoubt}, {Status: link.LeaderDenied}, small}, outcomes)
}
