package world

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/view"
)

func TestAReadAtOneIsOnlyExcusedIfAllReplicasMayHaveBeenDown(t *testing.T) {
	t.Parallel()

	since := view.Frozen(5, nil, view.Member{Run: view.Run{ID: "a"}}, view.Member{Run: view.Run{ID: "b"}}, view.Member{Run: view.Run{ID: "c"}})
	type silos = []cluster.SiloReport
	active := func(id view.SiloID, since uint64) cluster.SiloReport {
		return cluster.SiloReport{ID: id, State: view.Active.String(), Since: since}
	}
	dead := cluster.SiloReport{ID: "c", State: view.Dead.String(), Since: 6}
	for name, c := range map[string]struct {
		now     silos
		excused []string
	}{
		"nothing has happened": {silos{active("a", 5), active("b", 5), active("c", 5)}, nil},
		"one has joined":       {silos{active("a", 5), active("b", 5), active("c", 5), active("d", 7)}, nil},
		"one is down":          {silos{active("a", 5), active("b", 5), dead}, []string{"tags-on-one"}},
		"one was removed":      {silos{active("a", 5), active("b", 5)}, []string{"tags-on-one"}},
		"all were down":        {silos{active("a", 8), active("b", 8), dead}, []string{"tags-on-one", "tags-on-two"}},
		"all were down but a fourth": {
			silos{active("a", 8), active("b", 8), dead, active("d", 7)},
			[]string{"tags-on-one", "tags-on-two", "tags-on-three", "rows", "texts"},
		},
	} {
		var excused []string
		for _, kind := range []string{"tags-on-one", "tags-on-two", "tags-on-three", "tags-everywhere", "rows", "texts"} {
			if mayHaveReplacedAll((&collection{name: kind + "/k0"}).replicas(), since, c.now) {
				excused = append(excused, kind)
			}
		}

		require.Equal(t, c.excused, excused, name)
	}
}
