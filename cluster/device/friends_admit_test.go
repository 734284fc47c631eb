package device

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// unmet keeps a unit from the ledger, and so from the checks of replicas.
var unmet = friend.Need{Variable: commit.Tag{1}, Alias: 1, Number: 1}

// sweeping returns Mallory's removal of the first nine dots of an actor.
func (s scene) sweeping(of crdt.Actor, deps ...friend.Need) friend.Message {
	op := crdt.SetOp[int]{Remove: []int{1, 2}}
	for n := range uint64(9) {
		op.Observed = append(op.Observed, crdt.Dot{Actor: of, Counter: n + 1})
	}

	c := commit.Change{Opening: s.newOpening(), Variable: forAll[0], Number: 1, Op: trace(0, crdt.AppendSetOp(nil, op, ints))}
	return friend.Message{Units: s.byMallory(s.mallory.f.identity.stored.Certificate, s.mallory.f.identity.signed, c, deps...)}
}

func (g *friendDevice) ownAlias() crdt.Actor {
	return g.f.identity.alias(g.f.identity.owner, g.openings.current.Name)
}

func TestAFriendCannotHideWhatIsAddedLater(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.connectPair(s.alice, s.bob)
	s.do(s.alice, forAll[0], adding(1))
	s.tellBob(s.sweeping(s.alice.ownAlias(), friend.Need{Variable: commit.TagOf(forAll[0]), Alias: s.alice.ownAlias(), Number: 1, Dots: 1}))
	s.do(s.alice, forAll[0], adding(2))
	require.Equal(t, "[2]", s.read(s.bob).elements)
}

func TestAFriendCannotHideWhatIsAcknowledgedLater(t *testing.T) {
	t.Parallel()
	for _, byAlias := range []bool{false, true} {
		s := newScene("set", partyPlan{})
		name := commit.Actor
		if byAlias {
			name = s.bob.ownAlias()
		}

		s.tellBob(s.sweeping(name, unmet))
		s.connect(s.bob)
		s.do(s.bob, forAll[0], adding(2))
		require.Equal(t, "[2]", s.atSilo(forAll[0]))
		require.Equal(t, "[2]", s.read(s.bob).elements, "by alias: %v", byAlias)
	}
}

func TestAFriendCannotWrapACounterAround(t *testing.T) {
	t.Parallel()

	s := newScene("counter", partyPlan{})
	s.do(s.bob, forAll[0], action{})

	for range 2 {
		s.tellBob(friend.Message{Units: s.signed(s.newOpening(), forAll[0], action{id: 31})})
	}

	require.EqualValues(t, 1, s.read(s.bob).sum)
}

func TestAWriteReplacesThatOfAFriendWhoseClockIsAhead(t *testing.T) {
	t.Parallel()

	const lead = 10 * time.Second
	s := newScene("register", partyPlan{})
	s.alice.meta.offset += int64(lead)
	s.connectPair(s.alice, s.bob)
	s.do(s.alice, forAll[0], adding(1))

	for waited := time.Duration(0); s.read(s.bob).winners == nil; waited += TickTime {
		require.Less(t, waited, 2*lead)
		s.now += int64(TickTime)
		s.tick(s.bob)
		s.drain()
	}

	s.do(s.bob, forAll[0], adding(2))
	require.Equal(t, map[int]int{0: 2}, s.read(s.alice).winners)
	s.now += int64(time.Hour)
	s.connect(s.bob)
	s.runUntilIdle()
	require.Zero(t, s.bob.Count())
	require.Equal(t, map[int]int{0: 2}, s.read(s.bob).winners)
}

func TestPendingSaysWhyAFriendsChangeWaits(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.connect(s.bob)
	s.drain()
	s.tellBob(friend.Message{Units: s.signed(s.newOpening(), forAll[0], adding(1), unmet)})
	s.drain()
	require.Contains(t, s.bob.Pending()[0].Waits, `a change of "mallory" waits`)
}

func TestAFriendsChangeWhoseEntryFailsIsGivenUp(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.jammed = "mallory"
	s.tellBob(friend.Message{Units: s.signed(s.newOpening(), forAll[0], adding(1))})
	s.do(s.bob, forAll[0], adding(1)) // it replaces hers, so it waits for that
	s.connectPair(s.alice, s.bob)
	s.do(s.alice, forTwo, adding(2))
	s.connect(s.bob)
	s.drain()
	require.Equal(t, "[2]", s.atSilo(forTwo), "other authors go on")

	s.runUntilIdle()
	require.Equal(t, "[1]", s.atSilo(forAll[0]))
	require.Zero(t, s.bob.Count())
}

func TestAFriendCannotRemoveWhatAThirdAddsLater(t *testing.T) {
	t.Parallel()

	play := func(claimed uint64, plan partyPlan) (atBob, atSilo string) {
		s := newScene("set", plan)
		s.connectPair(s.alice, s.bob)
		s.do(s.alice, forAll[0], adding(1))
		s.disconnectPair(s.alice, s.bob)
		s.tellBob(s.sweeping(s.alice.ownAlias(), friend.Need{Variable: commit.TagOf(forAll[0]), Alias: s.alice.ownAlias(), Number: 1, Dots: claimed}))
		s.connect(s.alice)
		s.do(s.alice, forAll[0], adding(2))
		s.disconnect(s.alice)
		s.connectPair(s.alice, s.bob)
		s.drain()
		atBob = s.read(s.bob).elements
		s.connect(s.bob)
		s.runUntilIdle()

		return atBob, s.atSilo(forAll[0])
	}

	for _, claimed := range []uint64{1, 9} {
		atBob, atSilo := play(claimed, partyPlan{})
		require.Equal(t, "[1 2]", atBob)
		require.Equal(t, "[1 2]", atSilo)
	}

	t.Run("without the checks", func(t *testing.T) {
		mutations.Need(t)
		off := friend.Faults{friend.UnitReach: true}
		atBob, atSilo := play(1, partyPlan{devices: off})
		require.Equal(t, "[]", atBob)
		require.Equal(t, "[1 2]", atSilo)

		_, atSilo = play(1, partyPlan{devices: off, silo: off})
		require.Equal(t, "[]", atSilo)
	})
}

func TestManyChangesOfAFriendDoNotWrapACounterAround(t *testing.T) {
	t.Parallel()

	s := newScene("counter", partyPlan{})
	most := action{id: 28}
	require.EqualValues(t, crdt.MaxAmount, most.amount())

	for range 2 {
		for range 65 {
			s.tellBob(friend.Message{Units: s.signed(s.newOpening(), forAll[0], most)})
		}
		s.sync(s.bob)
		s.crash(s.bob)
	}

	s.connectPair(s.alice, s.bob)
	s.do(s.alice, forAll[0], most)
	require.EqualValues(t, maxAmounts/4+crdt.MaxAmount, s.read(s.bob).sum, "others still have capacity")
}

func TestAFloodIsReadSlowly(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	send := func(from *friendDevice) time.Duration {
		c := s.connectPair(from, s.bob)
		s.deliver(c, friend.Message{Inventory: &friend.Inventory{}})
		return s.bob.f.Pause(c.id, 2)
	}

	began := s.now
	for range 3 * burst / scanCost {
		s.now += int64(send(s.mallory))
	}

	require.InEpsilon(t, 2*burst, s.now-began, 0.1)
	s.disconnectPair(s.mallory, s.bob)
	require.Positive(t, send(s.mallory), "a new connection does not help")
	require.Zero(t, send(s.alice))

	s.now += int64(burst + time.Second)
	s.disconnectPair(s.mallory, s.bob)
	require.Zero(t, send(s.mallory))
	require.Len(t, s.bob.f.exchange.busyUntil, 1)
}

func TestADeviceWithDamagedRevocationsMeetsNobody(t *testing.T) {
	t.Parallel()
	for _, revocationList := range [][]byte{{1}, bytes.Repeat([]byte{0xff}, 100)} {
		s := newScene("set", partyPlan{})
		identity := s.bob.f.identity.stored
		identity.Bulletin = revocationList
		s.bob.disk[identityKey] = identity.Append(nil)
		s.crash(s.bob)
		require.Nil(t, s.bob.f.Credentials())
		require.Contains(t, s.bob.f.Why(), "damaged")

		s.connect(s.bob)
		s.drain()
		require.NotNil(t, s.connectPair(s.alice, s.bob))
		require.Empty(t, s.bob.f.Why())
	}
}
