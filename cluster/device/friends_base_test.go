package device

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
)

func TestABaseMovesWithoutStatements(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.connect(s.bob)
	s.drain()
	s.bob.f.requests.inFlightByKind[forStatements] = &Ask{} // it is never answered
	s.connect(s.alice)
	s.do(s.alice, forAll[0], adding(1))
	require.Equal(t, "[]", s.read(s.bob).elements)

	for range statementTicks + 1 {
		s.tick(s.bob)
	}

	require.Equal(t, "[1]", s.read(s.bob).elements)
}

func (s scene) wait(g *friendDevice, ticks int) {
	for range ticks {
		s.tick(g)
		s.drain()
	}
}

func TestAnIncrementShowsOnceWhileNoStatementComes(t *testing.T) {
	t.Parallel()

	s := newScene("counter", partyPlan{})
	one := friend.Message{Units: s.signed(s.newOpening(), forAll[0], action{})}
	s.connect(s.bob)
	s.drain()
	s.bob.f.requests.inFlightByKind[forStatements], s.bob.f.requests.inFlightByKind[withUnits] = &Ask{}, &Ask{} // they are never answered
	s.tellBob(one)
	s.notarise("mallory", friend.Request{Units: one.Units})

	for range abandonTicks + 2 {
		s.wait(s.bob, 1)
		require.EqualValues(t, 1, s.read(s.bob).sum)
	}

	require.Zero(t, s.bob.Count(), "the base has moved")
	for range 2 {
		s.tellBob(one)
		require.EqualValues(t, 1, s.read(s.bob).sum)
		s.sync(s.bob)
		s.crash(s.bob)
	}

	s.connect(s.bob)
	s.drain()
	s.disconnect(s.bob)
	s.tellBob(friend.Message{Units: s.signed(s.newOpening(), forAll[0], action{})})
	require.EqualValues(t, 2, s.read(s.bob).sum, "the exchange goes on")
}

func TestAPeersUnsignedCopyBringsNoElementBack(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{twin: true})
	twin := s.friendDevices[3]
	twin.f.Unshare(grant.Scope{Variable: forAll[0]})
	s.connectPair(s.alice, s.bob)
	s.do(s.bob, forAll[0], adding(1))
	s.disconnectPair(s.alice, s.bob)
	s.do(s.alice, forAll[0], removing(1))
	s.connect(s.bob)
	s.connect(twin)
	s.drain()
	s.disconnect(twin)
	s.connectPair(s.alice, twin)
	s.do(twin, forNobody, adding(2))
	s.wait(s.alice, statementTicks+1)
	require.Equal(t, "[]", s.read(s.alice).elements)
	require.Contains(t, s.alice.f.Why(), "Call Share there too")
	require.Len(t, s.alice.vars.byID[forNobody].log, 1, "other variables go on")

	s.connectPair(s.alice, s.bob)
	s.drain()
	s.do(twin, forAll[0], adding(3))
	require.Equal(t, "[3]", s.read(s.alice).elements, "Bob has brought the statement")
	require.Empty(t, s.alice.f.Why())
}
