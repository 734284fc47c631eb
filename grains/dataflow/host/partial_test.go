package host

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The silo has one write of a variable, and other silos have the rest.
func TestASourceBeginsWithWhatOtherSilosHave(t *testing.T) {
	t.Parallel()
	elsewhere := newWorld(t, 1, 1).at(0)
	id := wire.NewID("extra", "")
	require.NoError(t, extra.On(elsewhere.place()).Add(t.Context(), "a", "b"))
	one := elsewhere.vars.object(id).State()
	require.NoError(t, extra.On(elsewhere.place()).Add(t.Context(), "c"))

	n := newWorld(t, 1, 1).at(0)
	n.vars.join(id, one)
	n.vars.mu.Lock()
	n.vars.elsewhere = map[wire.ID][]byte{id: elsewhere.vars.object(id).State()}
	n.vars.mu.Unlock()
	all, err := dataflow.On(n.place(), both).All(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "c"}, slices.Sorted(all))
}

func TestOnlyRunsThatDidNotLeaveAreLost(t *testing.T) {
	t.Parallel()

	var l deadSilos
	killed := view.Run{ID: "a", Incarnation: 1}
	left := view.Run{ID: "b", Incarnation: 1}
	for i, states := range [][2]view.State{{view.Active, view.Active}, {view.Active, view.Leaving}, {view.Dead, view.Dead}, {view.Joining, view.Joining}} {
		l.observe(view.Frozen(uint64(i+1), nil, view.Member{Run: killed, State: states[0]}, view.Member{Run: left, State: states[1]}))
	}

	require.True(t, l.has(killed.ID))
	require.False(t, l.has(left.ID))
}

func TestAFamilyIsInReachWithoutOneZone(t *testing.T) {
	t.Parallel()
	kind := variable.CounterKindBy(variable.By[string](variable.Counter("counts")))
	for dead, want := range map[string]bool{"aaa": true, "aaabbb": true, "abc": false} {
		var members []view.Member
		left := dead
		for i, zone := range strings.Split("aaabbbccc", "") {
			m := view.Member{Run: view.Run{ID: view.SiloID(fmt.Sprint(i))}, Voter: true, Versions: []view.Pair{view.ZoneVersion(zone, "")}}
			if rest, dies := strings.CutPrefix(left, zone); dies {
				m.State = view.Dead
				left = rest
			}

			members = append(members, m)
		}

		h := &Host{Follower: &Follower{kinds: map[string]wire.Kind{kind.Name(): kind}}, config: Config{Views: &view.Holder{}}}
		h.config.Views.Set(view.Frozen(1, nil, members...))
		require.Equal(t, want, h.reachable(kind.Name(), 0), dead)
	}
}

func TestSilosThatCrashedBeforeTheStartAreOutOfReach(t *testing.T) {
	t.Parallel()

	kind := variable.CounterKindBy(variable.By[string](variable.Counter("counts", variable.Replicas(2))))
	member := func(id view.SiloID, state view.State) view.Member {
		return view.Member{Run: view.Run{ID: id}, State: state}
	}
	for _, crashed := range []bool{false, true} {
		config := Config{Views: &view.Holder{}, HasData: func(view.Member) bool { return crashed }}
		config.Views.Set(view.Frozen(1, nil, member("a", view.Active), member("b", view.Dead), member("c", view.Dead)))
		h := &Host{Follower: &Follower{kinds: map[string]wire.Kind{kind.Name(): kind}}, config: config}
		require.Equal(t, !crashed, h.reachable(kind.Name(), 0))
	}
}
