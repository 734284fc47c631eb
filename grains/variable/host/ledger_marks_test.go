package host

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// tableOf returns a view in which the silos a, b and so on have the given states.
func tableOf(number uint64, states ...view.State) *view.Table {
	var members []view.Member
	for i, state := range states {
		members = append(members, view.Member{Run: view.Run{ID: view.SiloID(rune('a' + i)), Incarnation: 1}, State: state})
	}

	return view.Frozen(number, nil, members...)
}

// orderedAs returns a variable whose order of silos in a view begins with first and second.
func orderedAs(v *view.Table, first, second view.SiloID) wire.ID {
	for key := 0; ; key++ {
		id := wire.NewID("orders", fmt.Sprint(key))
		line := v.Replicas(id, wire.Everywhere)
		if line[0].ID == first && line[1].ID == second {
			return id
		}
	}
}

func TestWhichDeltasASiloKeepsForOthers(t *testing.T) {
	t.Parallel()
	const active, leaving, joining = view.Active, view.Leaving, view.Joining

	// The variable's order is b, a, c, and it has one replica.
	id := orderedAs(tableOf(1, active, active, active), "b", "a")
	kind := &wire.VariableKind{Replicas: 1}
	steady := func(number uint64) *view.Table { return tableOf(number, active, active, active) }
	flapping := []*view.Table{steady(1)}
	for number := range uint64(maxSubEpochs) {
		flapping = append(flapping, tableOf(2+number, active, active, []view.State{leaving, active}[number%2]))
	}

	for name, c := range map[string]struct {
		views      []*view.Table
		viewMarker uint64
		keeps      bool
	}{
		"the replica is active":                   {[]*view.Table{steady(1), steady(2), steady(3)}, 2, false},
		"its view is behind the mark":             {[]*view.Table{steady(1)}, 2, true},
		"its first view is after the mark":        {[]*view.Table{steady(3)}, 2, true},
		"it has skipped views after the mark":     {[]*view.Table{steady(1), steady(4)}, 1, true},
		"it has skipped views before the mark":    {[]*view.Table{steady(1), steady(4)}, 4, false},
		"it was the replica at the mark":          {[]*view.Table{tableOf(1, active, joining, active), steady(2)}, 1, true},
		"it was the replica before the mark":      {[]*view.Table{tableOf(1, active, joining, active), steady(2)}, 2, false},
		"it was the replica after the mark":       {[]*view.Table{steady(1), tableOf(2, active, joining, active), steady(3)}, 1, true},
		"it is the first active silo":             {[]*view.Table{steady(1), tableOf(2, active, leaving, active)}, 1, true},
		"it was the first active silo":            {[]*view.Table{tableOf(1, active, leaving, active), steady(2)}, 1, true},
		"another silo is the first active one":    {[]*view.Table{tableOf(1, leaving, leaving, active)}, 1, false},
		"no silo is active":                       {[]*view.Table{tableOf(1, leaving, leaving, leaving)}, 1, true},
		"it has forgotten the view of the mark":   {flapping, 1, true},
		"it still remembers the view of the mark": {flapping, 2, false},
	} {
		var seen subEpochs
		var own *view.Table
		for _, v := range c.views {
			seen = seen.with(own, v)
			own = v
		}

		require.Equal(t, c.keeps, seen.mustKeep("a", own.Number, c.viewMarker, kind, id), name)
	}
}
