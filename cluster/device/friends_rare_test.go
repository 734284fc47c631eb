package device

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The simulator hits each of these in one of many thousand histories.

func TestARemovalOutlastsTheRevocationOfTheFriendWhoAdded(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	added := s.signed(s.newOpening(), forAll[0], adding(1))
	s.tellBob(friend.Message{Units: added})
	s.do(s.bob, forAll[0], removing(1))
	s.notarise("mallory", friend.Request{Units: added})
	s.revoke("mallory", grant.OfPrincipal(modelScheme{}, "mallory"))
	s.connect(s.alice)
	s.drain()
	s.connectPair(s.alice, s.bob)
	s.runUntilIdle()
	require.Equal(t, "[]", s.atSilo(forAll[0]))
	require.Zero(t, s.bob.Count())
}

func TestSharingEndsWhileTheRemovalOfAFriendsElementWaitsForTheStore(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.tellBob(friend.Message{Units: s.signed(s.newOpening(), forAll[0], adding(1))})
	record := must(s.bob.Make(forAll[0], s.op(removing(1))))
	s.bob.f.Unshare(grant.Scope{Variable: forAll[0]})
	s.connect(s.bob)
	s.drain()
	require.Equal(t, "[1]", s.atSilo(forAll[0]))

	s.bob.drafts = []Record{record}
	s.runUntilIdle()
	require.Equal(t, "[]", s.atSilo(forAll[0]))
}

func TestOnlyTheStatementNamesWhatAPeersChangeRemoves(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{twin: true})
	twin := s.friendDevices[3]
	s.connectPair(twin, s.bob)
	s.do(twin, forAll[0], adding(1))
	s.disconnectPair(twin, s.bob)
	s.do(twin, forAll[0], removing(1))
	s.connect(s.bob)
	s.connect(s.alice)
	s.drain()
	s.disconnect(s.alice)

	for s.connectPair(twin, s.alice); len(s.alice.vars.byID[forAll[0]].log) == 0; {
		require.True(t, s.happen())
	}

	require.Empty(t, s.alice.vars.byID[forAll[0]].receipts)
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
	s.connectPair(s.alice, s.bob)
	s.drain()
	admitted := func() bool {
		return s.alice.f.exchange.admits(&friendLink{}, must(s.alice.f.units.decodeUnit(friend.Carried{Signed: s.units[0]})), s.now)
	}
	require.True(t, admitted())

	s.connect(s.alice)
	s.runUntilIdle()
	require.False(t, admitted())
}

func TestAPeerDoesNotBringBackAGroupThatAStatementRefuses(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{twin: true})
	twin := s.friendDevices[3]
	twin.drafts = s.addToAll(twin.Machine, forAll[0], forNobody)
	s.sync(twin)

	refused := commit.HandIn{Shared: true}
	for _, e := range twin.logs.since(0) {
		c := e.Change
		c.Op = nil
		c.Refusal = commit.CauseDenied
		refused.Changes = append(refused.Changes, c)
	}

	s.push("alice", refused)
	s.connect(s.alice)
	s.do(s.alice, forAll[0], adding(2))
	s.disconnect(s.alice)
	s.connectPair(twin, s.alice)
	twin.f.Part(s.met) // or the statement could tell it first
	s.drain()
	require.Len(t, s.alice.vars.byID[forNobody].log, 1)
	require.Zero(t, filled(s.alice.Machine, forNobody))
}

func TestAPeerPassesOnAKeyThatAGroupHasLeftEmpty(t *testing.T) {
	t.Parallel()

	s := newScene("rwset", partyPlan{twin: true, prefix: true})
	twin := s.friendDevices[3]
	s.alice.f.Unshare(grant.Scope{Variable: forAllKeys, Prefix: true})
	twin.Presume(forAll[0])
	group := twin.NewGroup()
	ok(twin.Add(group, forAll[0], s.op(removing(1))))
	ok(twin.Add(group, forNobody, s.op(adding(1))))
	twin.drafts = must(twin.MakeGroup(group))
	s.connect(twin)
	s.runUntilIdle()

	for s.connectPair(twin, s.alice); filled(s.alice.Machine, forNobody) == 0; {
		require.True(t, s.happen())
	}

	s.disconnectPair(twin, s.alice)
	s.alice.Presume(forAll[0])
	s.do(s.alice, forAll[0], adding(1))
	s.connect(s.alice)
	s.runUntilIdle()
	require.Equal(t, "[1]", s.atSilo(forAll[0]), "the addition follows the group's removal")
}

func TestAGroupWaitsForAChangeOfAnUnknownKey(t *testing.T) {
	t.Parallel()
	for _, narrow := range []bool{false, true} {
		s := newScene("set", partyPlan{prefix: true, narrow: narrow})
		s.bob.Presume(forAll[1])
		s.do(s.bob, forAll[1], adding(1))
		s.bob.drafts = s.addToAll(s.bob.Machine, forTwo)
		s.sync(s.bob)
		group := s.bob.f.units.all[1]
		s.bob.f.relay.sign(group, s.now)
		s.deliver(s.connectPair(s.mallory, s.alice), friend.Message{Units: [][]byte{group.Signed}})
		require.Zero(t, s.alice.Count())

		s.connectPair(s.alice, s.bob)
		s.runUntilIdle()
		require.Equal(t, 2, filled(s.alice.Machine, forAll[1], forTwo))
	}
}

// missedRemoval has Bob remove what Alice has added, and push that without her addition.
func missedRemoval(t *testing.T) scene { return missedChange(t, "set", adding(1), removing(1)) }

func missedChange(t *testing.T, subject string, hers action, his ...action) scene {
	s := newScene(subject, partyPlan{})
	s.connectPair(s.alice, s.bob)
	s.do(s.alice, forAll[0], hers)
	s.disconnectPair(s.alice, s.bob)

	for _, a := range his {
		seen := must(s.bob.Read(forAll[0])).(*tracedState).inner
		s.bob.drafts = []Record{must(s.bob.Make(forAll[0], trace(0, s.subject.operation(seen, a))))}
		s.act(s.bob)
		s.drain()
	}

	s.jammed = "alice"
	s.connect(s.bob)
	s.runUntilIdle()
	require.Zero(t, s.bob.Count(), "he has given the addition up")

	return s
}

func TestAChangeOutlastsARepeatedRemovalThatFoundNoRoom(t *testing.T) {
	t.Parallel()

	s := missedRemoval(t)
	s.disconnect(s.bob)
	s.connect(s.alice)
	s.runUntilIdle()
	s.disconnect(s.alice)
	s.sync(s.bob)
	s.connectPair(s.alice, s.bob)
	s.drain()
	require.Equal(t, 1, s.bob.Count())

	s.disconnectPair(s.alice, s.bob)
	s.bob.relaxed = nil
	s.do(s.bob, forAll[0], adding(2))
	s.crash(s.bob)
	s.connect(s.bob)
	s.runUntilIdle()
	require.Equal(t, "[2]", s.atSilo(forAll[0]))
}

func TestARemovalReachesAnAdditionThatComesLate(t *testing.T) {
	t.Parallel()
	for addsAgain, want := range map[bool]string{false: "[]", true: "[1]"} {
		s := missedRemoval(t)
		s.sync(s.bob)
		s.crash(s.bob)
		s.connectPair(s.alice, s.bob)
		s.drain()
		require.Equal(t, 1, s.bob.Count())
		require.Equal(t, "[]", s.read(s.bob).elements)

		if addsAgain {
			s.do(s.alice, forAll[0], adding(1))
		}

		s.connect(s.alice)
		for s.happen() {
			require.Equal(t, want, s.read(s.bob).elements)
		}

		s.runUntilIdle()
		require.Equal(t, want, s.atSilo(forAll[0]))
		s.sync(s.bob)
		s.crash(s.bob)
		require.Empty(t, s.bob.f.shared.byID[forAll[0]].removals)
	}
}
