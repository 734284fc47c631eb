package view

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// joinAs lets a silo join that has a disk (d), has none (m), or is of release 0.5 and does not say (o).
func (c *membershipLog) joinAs(n int, incarnation uint64, sort rune) Run {
	m := member(n, incarnation)
	if sort != 'o' {
		m.Versions = []Pair{DiskVersion(sort == 'd')}
	}

	join, err := NewJoin(m)
	require.NoError(c.t, err)
	require.Equal(c.t, []Outcome{Done, Done}, c.put(join, Ready{m.Run}).Outcomes)

	return m.Run
}

// govern makes all changes and hand-overs, and reports the votes to the view. It returns the numbers of the voters.
func (c *membershipLog) govern() (voters string) {
	c.settle()
	if id, ok := c.electorate().Successor(); ok {
		c.leader = int(id[len(id)-1] - '0')
		c.settle()
	}

	for _, s := range c.servers {
		if s.Voting {
			c.put(Promote{ID: s.ID})
			voters += string(s.ID[len(s.ID)-1:])
		} else {
			c.put(Demote{ID: s.ID})
		}
	}

	return voters
}

func newLogOf(t *testing.T, silos string) *membershipLog {
	c := newMembershipLog(t, 1)
	for n, sort := range silos {
		c.joinAs(n, 1, sort)
		c.govern()
	}

	return c
}

func TestOnlySilosWithDisksVote(t *testing.T) {
	t.Parallel()

	for silos, voters := range map[string]string{
		"dddmmmmmm": "012",
		"mmmmmddd":  "567",
		"mmmd":      "3",
		"dmdmdmdmd": "02468",
		"mmmmmm":    "01234",
		"oommm":     "01234", // an upgrade of a cluster in memory
		"oddmm":     "01234", // the older leader would undo each change
	} {
		require.Equal(t, voters, newLogOf(t, silos).govern(), silos)
	}
}

func TestARestartGivesNoVoteToADisklessSilo(t *testing.T) {
	t.Parallel()

	c := newLogOf(t, "dddmmm")
	c.put(Remove{Run: member(2, 1).Run})
	require.Equal(t, "012", c.govern())

	c = newLogOf(t, "dmm")
	c.put(Remove{Run: member(0, 1).Run})
	e := c.electorate()
	e.Crashed = func(SiloID) bool { return true }
	_, changes := e.Next()
	require.False(t, changes, "the only silo with a disk is dead in the view, and still leads")
}

func TestDisklessSilosLoseTheirVotesWhenTheUpgradeEnds(t *testing.T) {
	t.Parallel()

	c := newLogOf(t, "ddomm")
	require.Equal(t, "01234", c.govern())

	c.put(Remove{Run: member(2, 1).Run})
	c.joinAs(2, 2, 'd')
	require.Equal(t, "012", c.govern())
}

func TestADisklessSiloIsNeverTheWantedLeader(t *testing.T) {
	t.Parallel()

	e := newLogOf(t, "dddm").electorate()
	e.Wanted = member(3, 1).ID

	_, changes := e.Next()
	require.False(t, changes)

	e.Servers[3].Voting = true
	_, handsOver := e.Successor()
	require.False(t, handsOver)
}

func TestLedgersLeaveDisklessSilos(t *testing.T) {
	t.Parallel()

	c := newLogOf(t, "ddmm")
	table := c.Table()
	disks := []SiloID{member(0, 1).ID, member(1, 1).ID}
	for _, replicas := range (Ledgers{Count: 6, Replicas: 3}).PlaceIn(table) {
		require.ElementsMatch(t, disks, replicas)
	}

	r := Roster{
		Table: table, Leader: disks[0], Wanted: disks, Replicas: 3, Servers: slices.Clone(c.servers[:3]),
		Addr:     func(m Member) string { return m.Addr },
		CaughtUp: func(SiloID) bool { return true },
		Gone:     func(SiloID) bool { return false },
	}
	r.Servers[2].Voting = true

	change, _ := r.Next()
	require.Equal(t, VoterChange{Op: DemoteVoter, ID: member(2, 1).ID}, change)
}

// Replicas of release 0.5 apply the same log, and ignore what members say of their disks.
func TestDisksDoNotChangeTheTargetsOfSlots(t *testing.T) {
	t.Parallel()

	targets := func(silos string) (all []memberNumber) {
		table := *newLogOf(t, silos).Table()
		table.Members = slices.Clone(table.Members)
		table.Members[0].Versions = append(Ledgers{Count: 6, Replicas: 3}.Versions(), table.Members[0].Versions...)

		var rows [Slots]row
		table.placeWithLedger(&rows, "k", 0)
		for _, r := range rows {
			all = append(all, r.target)
		}

		return all
	}

	require.Equal(t, targets("ooooo"), targets("dddmm"))
}
