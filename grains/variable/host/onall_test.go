package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestASiloThatIsGoneLeavesVariablesOnAll(t *testing.T) {
	t.Parallel()

	onAllBeside := func(fourth view.Member) bool {
		members := []view.Member{{State: view.Active}, {State: view.Active}, {State: view.Active}, fourth}
		for i, id := range []view.SiloID{"a", "b", "c", "d"} {
			members[i].ID = id
		}
		return (&placement{view: &view.Table{Members: members}, self: "a"}).isOnAllSilos(&wire.VariableKind{})
	}
	require.True(t, onAllBeside(view.Member{State: view.Dead}))
	require.False(t, onAllBeside(view.Member{State: view.Dead, Voter: true}))
	require.False(t, onAllBeside(view.Member{State: view.Active}))
}
