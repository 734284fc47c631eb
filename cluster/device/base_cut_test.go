package device

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// addToAll returns the records of a group that adds 1 to some sets.
func (w *world) addToAll(m *Machine, all ...wire.ID) []Record {
	g := m.NewGroup()
	m.meta.maxMessage = 1 << 20

	for _, id := range all {
		ok(m.Add(g, id, trace(0, w.subject.operation(w.subject.lattice().New(), adding(1)))))
	}

	return must(m.MakeGroup(g))
}

func filled(m *Machine, all ...wire.ID) (n int) {
	for _, id := range all {
		if state, err := m.Read(id); err == nil && !state.Empty() {
			n++
		}
	}

	return n
}

func TestAPeerPassesAnAppliedGroupOnIfItHoldsEnough(t *testing.T) {
	t.Parallel()
	w := newWorld(1, &plain()[0], mutation{groups: true})
	w.beginGroups()
	narrow := w.devices[0]
	wide := w.devices[1]
	absenceEnd := w.devices[2]
	for _, d := range w.devices {
		d.Release(w.key("some"))
	}
	narrow.Release(w.key("b"))
	w.oldPeer, w.reliable = nil, true
	w.runUntilIdle()
	members := []wire.ID{w.id, w.key("b"), w.key("p/1")}
	drain := func() {
		for all := w.due(); len(all) > 0; all = w.due() {
			all[0]()
			require.Contains(t, []int{0, 3}, filled(absenceEnd.Machine, members...))
		}
	}
	w.disconnect(absenceEnd)
	w.storeGroup(wide, w.addToAll(wide.Machine, members...))
	drain()
	require.Zero(t, wide.Count())

	w.connectPair(narrow, absenceEnd)
	drain()
	require.Zero(t, filled(absenceEnd.Machine, members...))
	require.Equal(t, reasonPeerAhead, absenceEnd.Why())

	w.connectPair(wide, absenceEnd)
	drain()
	absenceEnd.Tick()
	require.Equal(t, 3, filled(absenceEnd.Machine, members...))
	require.Empty(t, absenceEnd.Why())
}

func TestStatementsInSeveralMessagesAreTakenTogether(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.mallory.drafts = s.addToAll(s.mallory.Machine, forAll...)
	s.connect(s.mallory)
	s.runUntilIdle()

	for i, id := range slices.Backward(forAll) {
		require.Zero(t, filled(s.bob.Machine, forAll...))
		s.tellBob(friend.Message{Stated: []friend.Stated{s.mallory.f.shared.byID[id].signed}, More: i > 0})
	}

	require.Equal(t, 2, filled(s.bob.Machine, forAll...))
}

func TestAStatementThatWaitsKeepsNothingOfItsMessage(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.mallory.drafts = s.addToAll(s.mallory.Machine, forAll...)
	s.connect(s.mallory)
	s.runUntilIdle()
	s.tellBob(friend.Message{})

	for i, id := range slices.Backward(forAll) {
		sent := (&friend.Message{Stated: []friend.Stated{s.mallory.f.shared.byID[id].signed}, More: i > 0}).Append(nil)
		require.NoError(t, s.bob.f.Receive(s.bob.f.links.all[0].id, must(friend.DecodeMessage(sent))))
		clear(sent)
	}

	require.Equal(t, 2, filled(s.bob.Machine, forAll...))
}
