package device

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	declared "github.com/martinelli-go/martinelli/grains/variable"
)

func (t traced) Sequences(op []byte) crdt.Findings {
	_, op = untrace(op)
	return t.inner.(footprinter).Sequences(op)
}

func textScene() scene {
	p := newParty(1, &subject{kind: declared.TextKind(declared.Text("text"))}, partyPlan{maxBytes: 1 << 20})
	p.gather()
	p.steady, p.shaken = true, true
	return scene{p}
}

func typedAs(principal string) []byte {
	return trace(0, must(crdt.NewText().Splice(crdt.NewPen(principal, 7, 0).Draft(), 0, 0, "x")).Append(nil))
}

func TestAFriendTypesOnlyInItsOwnName(t *testing.T) {
	t.Parallel()
	ahead := must(crdt.TextOf(crdt.Shape[string]{Deleted: []crdt.Run{{Actor: 7, From: 1, To: 99}}}))
	for i, op := range [][]byte{typedAs("mallory"), typedAs("alice"), typedAs(""), trace(0, ahead.Append(nil))} {
		for _, off := range []mutations.Switch{false, true} {
			s := textScene()
			s.bob.f.identity.verifier.Faults[friend.UnitAdmission] = off
			c, _ := s.firstChange(s.newOpening(), forAll[0], op)
			s.tellBob(friend.Message{Units: s.byMallory(s.mallory.f.identity.stored.Certificate, s.mallory.f.identity.signed, c)})
			require.Equal(t, i == 0 || off.On(), s.bob.Count() == 1, i)
		}
	}
}

func TestASecretPenGoesToNoFriend(t *testing.T) {
	t.Parallel()
	for _, principal := range []string{"alice", ""} {
		s := textScene()
		s.connectPair(s.alice, s.bob)
		s.alice.drafts = []Record{must(s.alice.Make(forAll[0], typedAs(principal)))}
		s.act(s.alice)
		s.drain()
		require.Equal(t, principal == "", s.alice.f.units.all[0].Signed == nil)
	}
}

// A replica would refuse Bob's edit if it came first.
func TestAnEditWaitsForAFriendsChangeThatHasComeBack(t *testing.T) {
	t.Parallel()
	for _, jammed := range []string{"", "alice"} {
		s := textScene()
		text := crdt.NewText()
		s.connectPair(s.alice, s.bob)

		for i, g := range []*friendDevice{s.alice, s.bob} {
			op := must(text.Splice(crdt.NewPen(g.principal, 7, 0).Draft(), i, 0, "x")).Append(nil)
			g.drafts = []Record{must(g.Make(forAll[0], trace(0, op)))}
			s.act(g)
			s.drain()
		}

		s.disconnectPair(s.alice, s.bob)
		s.bob.f.units.abandon(func(*unit) bool { return true })
		s.act(s.bob)
		require.Equal(t, 1, s.bob.Count())

		s.connectPair(s.alice, s.bob)
		s.drain()
		s.disconnectPair(s.alice, s.bob)
		require.Equal(t, 2, s.bob.Count())

		s.jammed = "alice"
		s.connect(s.bob)

		for range abandonTicks / 2 {
			s.drain()
			s.tick(s.bob)
		}

		require.True(t, s.states[forAll[0]].inner.Empty())
		s.jammed = jammed
		s.runUntilIdle()
		require.Equal(t, jammed == "", must(crdt.DecodeText(s.states[forAll[0]].inner.State())).Value() == "xx")
		require.Zero(t, s.bob.Count(), "it does not wait for ever")
	}
}
