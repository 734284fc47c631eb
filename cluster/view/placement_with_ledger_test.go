package view

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// gatherer hosts the kinds "k" and "near", and places the second with the ledger.
func gatherer(n int, incarnation uint64, more ...Pair) Member {
	m := member(n, incarnation, "k", "near")
	m.Versions = append(more, FormatVersion(), Pair{withLedgerName + "0", ShortHash("near")})
	return m
}

func (l *log) serve(m Member) {
	join, err := NewJoin(m)
	require.NoError(l.t, err)
	l.put(join, Ready{m.Run}, Promote{m.ID})
	l.settle()
}

// slotsBySilo counts the slots of a kind by silo.
func slotsBySilo(t *Table, kind string) map[SiloID]int {
	count := map[SiloID]int{}
	for slot := range Slots {
		m, _ := t.OwnerOfSlot(kind, slot)
		count[m.ID]++
	}

	return count
}

func TestAKindStaysWithTheOnlyLedger(t *testing.T) {
	t.Parallel()
	l := newLog(t)
	for n := range 3 {
		l.serve(gatherer(n, 1))
	}
	require.Len(t, slotsBySilo(l.Table(), "near"), 3, "an older build would make this table too")
	require.Empty(t, l.Table().WantedLeader())
	require.Equal(t, []Outcome{Done, Already}, l.put(Gather{}, Gather{}).Outcomes)
	l.settle()
	wanted := l.Table().WantedLeader()
	require.Equal(t, map[SiloID]int{wanted: Slots}, slotsBySilo(l.Table(), "near"))
	require.Len(t, slotsBySilo(l.Table(), "k"), 3)

	restored := NewRegistry()
	require.NoError(t, restored.Restore(bytes.NewReader(l.Snapshot())))
	require.Equal(t, wanted, restored.Table().WantedLeader())

	l.serve(gatherer(3, 1))
	require.Equal(t, wanted, l.Table().WantedLeader(), "a new silo takes nothing of it")
	row, _ := l.Table().OfSlot("near", 0)
	require.Equal(t, []Outcome{Unknown}, l.put(Steer{l.Table().Number, []Move{{row.Pool, 0, 3}}}).Outcomes)

	l.put(Leave{Run{wanted, 1}})
	l.settle()
	require.Equal(t, map[SiloID]int{gatherer(3, 1).ID: Slots}, slotsBySilo(l.Table(), "near"), "the one that has started last")

	l.serve(member(4, 1, "k", "near"))
	require.Len(t, slotsBySilo(l.Table(), "near"), 4, "a build without the directive spreads it")
	require.Empty(t, l.Table().WantedLeader())
}

func TestAKindFollowsSeveralLedgers(t *testing.T) {
	t.Parallel()

	l := newLog(t)
	ledgers := Ledgers{Count: 6, Replicas: 3}
	l.put(Gather{})

	together := func() {
		placed := ledgers.PlaceIn(l.Table())
		for slot := range Slots {
			m, _ := l.Table().OwnerOfSlot("near", slot)
			require.Equal(t, placed[ledgers.OfSlot(slot)-1][0], m.ID)
		}
	}

	for n := range 4 {
		l.serve(gatherer(n, 1, ledgers.Versions()...))
		together()
	}

	before := slotsBySilo(l.Table(), "near")
	require.Len(t, before, 4)
	require.Empty(t, l.Table().WantedLeader())

	l.put(Remove{Run: gatherer(1, 1).Run})
	l.settle()
	together()
}

func TestGatherWaitsForTheFormat(t *testing.T) {
	t.Parallel()

	l := newLog(t)
	format := GatherFormat - 1
	l.serve(gatherer(0, 1))
	lead := NewLead(LeadConfig{Format: func(*Table) int { return format }}, 0, l.Current())
	require.Empty(t, lead.Step(1, Tick{}, nil))

	format++
	require.Equal(t, []Effect{Propose{[]Command{Gather{}}}}, lead.Step(2, Tick{}, nil))
	require.Empty(t, lead.Step(3, Tick{}, nil))
}

// With four silos the two logs may have different voters.
func TestTheWantedLeaderGetsAVoteAndTheLead(t *testing.T) {
	t.Parallel()

	c := newMembershipLog(t, 3)
	for n := range 4 {
		c.serve(gatherer(n, 1))
	}

	c.settle()
	wanted := member(3, 1).ID
	e := c.electorate()
	e.Wanted = wanted
	_, ok := e.Successor()
	require.False(t, ok, "it has no vote")

	change, _ := e.Next()
	require.Equal(t, VoterChange{PromoteVoter, wanted, member(3, 1).Addr}, change)
	e.Servers[3].Voting = true
	_, ok = e.Next()
	require.False(t, ok, "all keep their votes until it leads")

	e.Leader, ok = e.Successor()
	require.True(t, ok)
	change, _ = e.Next()
	require.Equal(t, DemoteVoter, change.Op)
	require.NotEqual(t, wanted, change.ID)
}
