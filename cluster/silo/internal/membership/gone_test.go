package membership

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

func stores(ids ...string) consensus.Members {
	m := consensus.Members{Version: 1}
	for _, id := range ids {
		m.List = append(m.List, consensus.Member{Server: consensus.Server{ID: id}})
	}
	return m
}

// A silo that has led for longer than a store may be silent must not consider a newly admitted store removable, and remove it
// permanently, just because that store has not answered yet.
func TestAStoreThatWasLetInIsNotGone(t *testing.T) {
	t.Parallel()
	m := newViews(t).membership
	m.forgetAfter = time.Hour
	require.Empty(t, m.removableStores(stores("b")), "it does not lead")
	m.leaderFSM = view.NewLead(view.LeadConfig{}, 0, m.registry.Current())
	require.False(t, m.removableStores(stores("b"))["b"])
	m.lastContact["b"] = m.lastContact["b"].Add(-2 * time.Hour) // so long ago

	removable := m.removableStores(stores("b", "new"))
	require.True(t, removable["b"])
	require.False(t, removable["new"])
	heard := stores("b")
	heard.List[0].LastContact = time.Now()
	require.False(t, m.removableStores(heard)["b"])
	m.expelled["b"] = true
	require.True(t, m.removableStores(heard)["b"])
}

// The ledger's leader removes no store that its copy of the views does not know yet.
func TestTheLedgerWaitsForTheViews(t *testing.T) {
	t.Parallel()

	f := newViews(t)
	m := f.membership
	now := 10 * time.Second
	m.now = func() time.Duration { return now }
	m.times = view.Times{Lease: 2 * time.Second}
	var err error
	self := view.Member{Run: m.self, Addr: m.addr, Kinds: []string{"k"}}
	m.memberFSM, err = view.NewKeeper(view.KeeperConfig{Member: self, Times: m.times})
	require.NoError(t, err)

	join, err := view.NewJoin(self)
	require.NoError(t, err)
	f.Apply(1, view.EncodeCommands(join))
	renew := func(mark time.Duration) {
		f.Apply(1, view.EncodeCommands(view.Renew{Renewals: []view.Renewal{{Run: m.self, Mark: uint64(mark)}}}))
	}
	lacks := func() consensus.Members { return stores("a") }
	renew(9 * time.Second)
	require.True(t, m.Standing().Leased(now))

	require.False(t, m.removableFromLedger(stores("a", "b"), lacks)["b"], "it has seen b in the ledger only now")
	now += time.Second / 2
	require.False(t, m.removableFromLedger(stores("a", "b"), lacks)["b"], "these views may be older than b")

	renew(now)
	require.False(t, m.removableFromLedger(stores("a", "b"), func() consensus.Members { return stores("a", "b") })["b"])
	require.False(t, m.removableFromLedger(stores("a", "b"), lacks)["b"], "it was a member in between")

	now += time.Second / 2
	renew(now)
	removable := m.removableFromLedger(stores("a", "b"), lacks)
	require.True(t, removable["b"])
	require.False(t, removable["a"])
}

func TestALeaderKnowsSinceWhenItLeads(t *testing.T) {
	t.Parallel()

	now := time.Now()
	m := &Membership{leaderSince: now}
	require.False(t, m.LedAt(now.Add(time.Second)), "it does not lead")

	m.leaderFSM = new(view.Lead)
	require.False(t, m.LedAt(now.Add(-time.Second)))
	require.True(t, m.LedAt(now.Add(time.Second)))
}

func TestTheViewFollowsTheVotesOfTheLog(t *testing.T) {
	t.Parallel()
	member := func(id view.SiloID, state view.State, voter bool) view.Member {
		return view.Member{Run: view.Run{ID: id, Incarnation: 1}, State: state, Voter: voter}
	}
	table := view.Frozen(1, nil, member("demoted", view.Dead, true), member("forgotten", view.Dead, false), member("joining", view.Joining, false),
		member("promoted", view.Active, false), member("removed", view.Dead, true), member("voter", view.Active, true))
	log := stores("promoted", "voter", "demoted", "unknown")
	log.List[0].Voter = true
	log.List[1].Voter = true

	require.Equal(t, []view.Command{view.Demote{ID: "demoted"}, view.Promote{ID: "promoted"}, view.Demote{ID: "removed"}}, voteReports(table, log))
	require.Empty(t, voteReports(table, consensus.Members{}), "the members are not known yet")
}
