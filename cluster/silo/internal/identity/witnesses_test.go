package identity

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
)

func TestVotersAreTheFirstWitnesses(t *testing.T) {
	t.Parallel()

	members := make([]view.Member, 100)
	for i := range members {
		members[i].ID, members[i].State, members[i].Voter = view.SiloID(strconv.Itoa(i)), view.Active, i >= 97
	}

	members[0].State = view.Dead
	require.Equal(t, []string{"97", "99", "1", "2"}, silosToAsk(members, "98")[:4])
}
