package device

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
)

// The simulator meets each of these in one of many thousand histories.

func TestARemovalOutlastsTheRevocationOfTheFriendWhoAdded(t *testing.T) {
	t.Parallel()
	s := newScene("set", partyPlan{})
	added := s.signed(s.newOpening(), forAll[0], adding(1))
	s.tellBob(friend.Message{Parcels: added})
	s.do(s.bob, forAll[0], removing(1))
	s.notarise("mallory", friend.Request{Parcels: added})
	s.revoke("mallory", grant.OfPrincipal(modelScheme{}, "mallory"))
	s.connect(s.alice)
	s.drain()
	s.meet(s.alice, s.bob)
	s.rest()
	require.Equal(t, "[]", s.atSilo(forAll[0]))
	require.Zero(t, s.bob.Count())
}

func TestSharingEndsWhileTheRemovalOfAFriendsElementWaitsForTheStore(t *testing.T) {
	t.Parallel()
	s := newScene("set", partyPlan{})
	s.tellBob(friend.Message{Parcels: s.signed(s.newOpening(), forAll[0], adding(1))})
	record := must(s.bob.Make(forAll[0], s.op(removing(1))))
	s.bob.f.Unshare(grant.Scope{Variable: forAll[0]})
	s.connect(s.bob)
	s.drain()
	require.Equal(t, "[1]", s.atSilo(forAll[0]))
	s.bob.drafts = []Record{record}
	s.rest()
	require.Equal(t, "[]", s.atSilo(forAll[0]))
}

func TestOnlyTheStatementNamesWhatAPeersChangeRemoves(t *testing.T) {
	t.Parallel()
	s := newScene("set", partyPlan{twin: true})
	twin := s.guests[3]
	s.meet(twin, s.bob)
	s.do(twin, forAll[0], adding(1))
	s.part(twin, s.bob)
	s.do(twin, forAll[0], removing(1))
	s.connect(s.bob)
	s.connect(s.alice)
	s.drain()
	s.disconnect(s.alice)
	for s.meet(twin, s.alice); len(s.alice.variables[forAll[0]].log) == 0; {
		require.True(t, s.happen())
	}
	require.Empty(t, s.alice.variables[forAll[0]].receipts)
	require.Equal(t, "[]", s.read(s.alice).elements)
}

func TestAFriendDoesNotBringARefusedGroupBack(t *testing.T) {
	t.Parallel()
	s := newScene("counter", partyPlan{})
	group := s.alice.NewGroup()
	op, e := s.operation(s.alice, forAll[0])
	s.note(e, forAll[0])
	ok(s.alice.Add(group, forAll[0], op))
	s.denied = 1 << e.id
	s.draft(s.alice, s.denied, must(s.alice.MakeGroup(group))...)
	s.meet(s.alice, s.bob)
	s.drain()
	admitted := func() bool {
		return s.alice.f.admits(&friendLink{}, must(s.alice.f.open(friend.Carried{Signed: s.parcels[0]})), s.now)
	}
	require.True(t, admitted())
	s.connect(s.alice)
	s.rest()
	require.False(t, admitted())
}
