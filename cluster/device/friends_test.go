package device

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// scene is a party whose steps a test chooses. The oracle checks all but the elements, which the test reads itself.
type scene struct{ *party }

func newScene(kind string, plan partyPlan) scene {
	all := slices.Concat(plain(), drafted())
	if plan.maxBytes == 0 {
		plan.maxBytes = 1 << 20
	}

	p := newParty(1, &all[slices.IndexFunc(all, func(s subject) bool { return s.kind.Name() == kind })], plan)
	p.gather()
	p.steady, p.shaken = true, true

	return scene{p}
}

func adding(x int) action   { return action{id: x, x: x, y: x, how: 1} }
func removing(x int) action { return action{x: x} }

// op returns an operation without an id.
func (s scene) op(a action) []byte {
	return trace(0, s.subject.operation(s.subject.lattice().New(), a))
}

func (s scene) do(g *friendDevice, id wire.ID, a action) {
	g.drafts = []Record{must(g.Make(id, s.op(a)))}
	s.act(g)
	s.drain()
}

func (s scene) read(g *friendDevice) reading {
	return s.subject.read(must(g.Read(forAll[0])).(*tracedState).inner)
}

func (s scene) atSilo(id wire.ID) string { return s.subject.read(s.states[id].inner).elements }

func (s scene) signed(o commit.Opening, id wire.ID, a action, deps ...friend.Need) [][]byte {
	c, _ := s.firstChange(o, id, s.op(a))
	return s.byMallory(s.mallory.f.identity.stored.Certificate, s.mallory.f.identity.signed, c, deps...)
}

func (s scene) tellBob(m friend.Message) { s.deliver(s.connectPair(s.mallory, s.bob), m) }

func TestAFriendTakesAQuarterOfTheRoom(t *testing.T) {
	t.Parallel()
	const maxBytes = 64 << 10
	s := newScene("set", partyPlan{maxBytes: maxBytes, prefix: true})
	for i := range 100 {
		s.tellBob(friend.Message{Units: s.signed(s.newOpening(), wire.NewID("v", fmt.Sprint("all/new", i)), adding(i))})
	}
	require.InDelta(t, maxBytes/4/noStatementCost, s.bob.Count(), 1)
	require.Len(t, s.bob.Held("v"), s.bob.Count()+2, "a change that exceeded the capacity must not create a variable")

	s.connectPair(s.alice, s.bob)
	s.do(s.alice, forAll[0], adding(1))
	s.do(s.bob, forAll[0], adding(2))
	require.Equal(t, "[1 2]", s.read(s.bob).elements)
}

func TestManyChangesTravelInSeveralMessages(t *testing.T) {
	t.Parallel()

	s := newScene("counter", partyPlan{maxBytes: 4 << 20})
	const n = 2*friend.MaxBatch + 1
	for range n {
		s.do(s.alice, forAll[0], action{})
	}

	s.connectPair(s.alice, s.bob)
	s.drain()
	require.EqualValues(t, n, s.read(s.bob).sum)

	s.connect(s.bob)
	s.runUntilIdle()
	require.EqualValues(t, 3, s.ledger.Pos(), "the changes of a request share an entry")
	require.EqualValues(t, n, s.read(s.alice).sum)
	require.Zero(t, s.alice.Count())
}

func TestAFriendsWriteFromTheFutureDoesNotWinForEver(t *testing.T) {
	t.Parallel()

	s := newScene("register", partyPlan{})
	s.now += int64(time.Hour)
	early := s.signed(s.newOpening(), forAll[0], adding(1))
	s.now -= int64(time.Hour)
	s.tellBob(friend.Message{Units: early})
	s.now += int64(time.Minute)
	s.do(s.alice, forAll[0], adding(2))
	s.connectPair(s.alice, s.bob)
	s.drain()
	require.Equal(t, map[int]int{0: 2}, s.read(s.bob).winners)
}

func TestTwoVersionsOfAChangeMisleadNoRemoval(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	o := s.newOpening()
	s.tellBob(friend.Message{Units: s.signed(o, forAll[0], adding(1))})
	s.do(s.bob, forAll[0], removing(1))
	s.notarise("mallory", friend.Request{Units: s.signed(o, forAll[0], adding(2))})
	s.connect(s.bob)
	s.runUntilIdle()
	require.Equal(t, "[2]", s.atSilo(forAll[0]))
	require.Equal(t, "[2]", s.read(s.bob).elements)
}

func TestAFriendsChangeThatNeverArrivesHoldsUpLittle(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.tellBob(friend.Message{Units: s.signed(s.newOpening(), forAll[0], adding(1), unmet)})
	s.do(s.bob, forAll[0], adding(1))
	s.do(s.bob, forTwo, adding(2))

	wait := func(ticks int) {
		for s.connect(s.bob); ticks > 0; ticks-- {
			s.drain()
			s.tick(s.bob)
		}
	}

	s.connect(s.alice)
	s.do(s.alice, forAll[0], adding(3))
	wait(3 * stallTicks)
	require.Equal(t, "[2]", s.atSilo(forTwo), "other variables go on")
	require.Equal(t, "[1 3]", s.read(s.bob).elements, "and so does the base")
	require.Contains(t, s.bob.f.Why(), `a change of "mallory" waits`)

	for range 3 { // patience ends although no run lasts that long
		require.Equal(t, "[3]", s.atSilo(forAll[0]))
		s.sync(s.bob)
		s.crash(s.bob)
		wait(abandonTicks / 3)
	}

	require.Equal(t, "[1 3]", s.atSilo(forAll[0]))
	require.Zero(t, s.bob.Count())
}

func TestAStatementOfAnotherHistoryIsIgnored(t *testing.T) {
	t.Parallel()

	s := newScene("set", partyPlan{})
	s.connect(s.alice)
	s.do(s.alice, forAll[0], adding(1))

	for _, c := range []struct {
		epoch uint64
		shows string
	}{{1, "[]"}, {0, "[1]"}} {
		s.epoch = c.epoch
		r := s.notarise("mallory", friend.Request{Wants: []friend.Want{{Variable: forAll[0]}}}).Results[0]
		s.tellBob(friend.Message{Stated: []friend.Stated{{Statement: r.Signed, State: r.State}}})
		require.Equal(t, c.shows, s.read(s.bob).elements)
	}
}

func TestWhatFriendsHaveSentLeavesTheStore(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*friendDevice){
		"release":    func(g *friendDevice) { g.Release(forAll[0]) },
		"start over": func(g *friendDevice) { g.StartOver() },
		"no friends": func(g *friendDevice) {
			g.Machine = New(g.config)
			for _, key := range slices.Sorted(maps.Keys(g.disk)) {
				ok(g.Load(key, g.disk[key]))
			}
		},
	} {
		s := newScene("set", partyPlan{})
		s.tellBob(friend.Message{Units: s.signed(s.newOpening(), forAll[0], adding(1))})
		s.sync(s.bob)

		kept := func() []string {
			return slices.DeleteFunc(slices.Collect(maps.Keys(s.bob.disk)), func(key string) bool {
				return !strings.HasPrefix(key, "fp") && key != statementKey(forAll[0])
			})
		}
		require.Len(t, kept(), 2)

		end(s.bob)
		write(s.bob.disk, s.bob.Take().Records)
		require.Empty(t, kept(), name)
		require.Zero(t, s.bob.Count(), name)
	}
}

func TestSharesAreBounded(t *testing.T) {
	t.Parallel()

	f := newScene("set", partyPlan{}).bob.f
	var err error
	for i := range friend.MaxScopes {
		err = errors.Join(err, f.Share(grant.Scope{Variable: wire.NewID("v", fmt.Sprint(i))}))
	}

	require.ErrorIs(t, err, wire.ErrTooLarge)
	require.Len(t, f.identity.stored.Shares, friend.MaxScopes)
}
