package device

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func (s scene) visit(g *friendDevice) {
	s.connect(g)
	s.runUntilIdle()
	s.disconnect(g)
}

func (s scene) applyGroup(g *friendDevice, all ...wire.ID) {
	g.drafts = s.addToAll(g.Machine, all...)
	s.visit(g)
}

func (s scene) chat(a, b *friendDevice) {
	s.connectPair(a, b)
	s.runUntilIdle()
	s.disconnectPair(a, b)
}

func (s scene) release(g *friendDevice, id wire.ID) {
	delete(g.sights, id)
	g.Release(id)
	s.act(g)
}

func TestAFriendCannotSplitAnAppliedGroup(t *testing.T) {
	t.Parallel()
	for _, prefix := range []bool{false, true} {
		s := newScene("counter", partyPlan{prefix: prefix})
		s.applyGroup(s.alice, forAll...)
		old := s.freshStatements(forAll[1])
		s.applyGroup(s.alice, forAll[1], forTwo)
		s.applyGroup(s.alice, forAll...)

		for _, part := range [][]friend.Stated{s.freshStatements(forAll[0]), old, s.freshStatements(forAll[1])} {
			s.tellBob(friend.Message{Stated: part})
			require.Zero(t, filled(s.bob.Machine, partyThings...))
		}

		require.Contains(t, s.bob.f.Why(), `"mallory" has a newer copy`)
		s.chat(s.alice, s.bob)
		require.Equal(t, 3, filled(s.bob.Machine, partyThings...), "she holds nothing up")
		require.Empty(t, s.bob.f.Why())
	}
}

func TestAGroupWithAnUnsharedVariableHoldsUpOnlyItsOwn(t *testing.T) {
	t.Parallel()

	s := newScene("counter", partyPlan{})
	s.applyGroup(s.alice, forAll[0], forNobody)
	s.applyGroup(s.alice, forAll[1], forTwo)
	s.connectPair(s.alice, s.bob)
	s.runUntilIdle()
	require.Zero(t, filled(s.bob.Machine, forAll[0], forNobody))
	require.Equal(t, 2, filled(s.bob.Machine, forAll[1], forTwo))

	s.release(s.bob, forNobody)
	s.runUntilIdle()
	require.Equal(t, 1, filled(s.bob.Machine, forAll[0]))
}

func TestAStatementWaitsForGroupsThatItsTiesLeaveOut(t *testing.T) {
	t.Parallel()

	s := newScene("counter", partyPlan{})
	s.applyGroup(s.alice, forAll...)
	stated := s.freshStatements(forAll[0])
	says := must(friend.DecodeStatement(grant.Body(stated[0].Statement)))
	says.Ties.Forgotten = says.Ties.Last()
	says.Ties.All = nil
	stated[0].Statement = s.authority.Seal(grant.OfStatement, says.Append(nil))
	s.tellBob(friend.Message{Stated: stated})
	require.Zero(t, filled(s.bob.Machine, forAll...))
}

func TestAFirstCopyHasTheGroupsThatFriendsHaveBrought(t *testing.T) {
	t.Parallel()
	for _, id := range []wire.ID{forAll[1], forNobody} { // from a friend, and from a peer
		s := newScene("counter", partyPlan{twin: true})
		twin := s.friendDevices[3]
		s.applyGroup(twin, forTwo)
		s.visit(s.alice)
		s.release(s.alice, id)
		s.applyGroup(s.bob, forAll[0], id)
		s.chat(s.bob, s.alice)
		s.sync(s.alice)
		s.crash(s.alice)
		require.Equal(t, 1, filled(s.alice.Machine, forAll[0]))

		ok(s.alice.Hold(id))
		s.chat(twin, s.alice)
		_, err := s.alice.Read(id)
		require.ErrorIs(t, err, ErrNotHeld)
	}
}

func TestAPeerPassesOnNoPartOfWhatAFriendHasBrought(t *testing.T) {
	t.Parallel()

	s := newScene("counter", partyPlan{twin: true})
	twin := s.friendDevices[3]
	twin.f.Unshare(grant.Scope{Variable: forAll[0]})
	s.release(s.alice, forNobody)
	s.applyGroup(s.bob, forAll[0], forNobody)
	s.chat(s.bob, s.alice)
	s.chat(s.alice, twin)
	require.Zero(t, filled(twin.Machine, forAll[0]))

	s.release(twin, forNobody)
	s.chat(s.alice, twin)
	require.Equal(t, 1, filled(twin.Machine, forAll[0]))
}

func TestAPeerPassesOnAGroupThatIsSharedInPart(t *testing.T) {
	t.Parallel()

	s := newScene("counter", partyPlan{twin: true})
	twin := s.friendDevices[3]
	s.applyGroup(twin, forAll[0], forNobody)

	for s.connectPair(twin, s.alice); s.happen(); {
		require.NotEqual(t, 1, filled(s.alice.Machine, forAll[0], forNobody))
	}

	require.Equal(t, 2, filled(s.alice.Machine, forAll[0], forNobody))
	require.True(t, s.alice.f.shared.knowsBaseChanges(s.alice.vars.byID[forAll[0]]))
}
