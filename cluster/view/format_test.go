package view

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheFormatIsWhatEveryMemberKnows(t *testing.T) {
	t.Parallel()

	member := func(id SiloID, state State, voter bool, versions ...Pair) Member {
		return Member{Run: Run{ID: id, Incarnation: 1}, State: state, Voter: voter, Versions: versions}
	}
	known := func(n string) Pair { return Pair{formatName, n} }
	for name, c := range map[string]struct {
		members []Member
		want    int
	}{
		"nobody is there":                {nil, 1},
		"all know the newer":             {[]Member{member("a", Active, true, known("2")), member("b", Joining, false, known("3"))}, 2},
		"one shows none":                 {[]Member{member("a", Active, true, known("2")), member("b", Active, true)}, 1},
		"an old voter is down":           {[]Member{member("a", Active, true, known("2")), member("b", Dead, true)}, 1},
		"an old member has left":         {[]Member{member("a", Active, true, known("2")), member("b", Dead, false)}, 1},
		"one shows what is no number":    {[]Member{member("a", Active, true, known("two"))}, 1},
		"this build shows what it knows": {[]Member{member("a", Active, true, FormatVersion())}, Format},
	} {
		require.Equal(t, c.want, (&Table{Members: c.members}).Format(), name)
	}

	require.Equal(t, 1, (*Table)(nil).Format())

	// The process of a silo that has left may still have the ledger, and so may its directory.
	left := &Table{Members: []Member{member("a", Active, true, known("3")), member("b", Dead, false, known("2")), member("c", Dead, false)}}
	for copies, want := range map[string]int{"abc": 1, "ab": 2, "a": 3} {
		has := func(id SiloID) bool { return strings.Contains(copies, string(id)) }
		require.Equal(t, want, left.FormatOf(has), copies)
		told := left.ForClients(has)
		require.Equal(t, want, told.Format(), "what clients make of it")
		require.Equal(t, left.Members[0], told.Members[0])
	}

	require.Equal(t, 1, left.Format(), "the table itself does not change")
}

func TestAnOldBuildIsNotLetInWhereANewerFormIsWritten(t *testing.T) {
	t.Parallel()
	old := Member{Run: Run{"c", 1}}
	knows := func(id SiloID, voter bool, versions ...Pair) Member {
		return Member{Run: Run{id, 1}, State: Active, Voter: voter, Versions: versions}
	}
	newer := Pair{formatName, "2"}
	mixed := &Table{Members: []Member{knows("a", true, newer), knows("b", true)}}
	require.NoError(t, mixed.Admits(old.ID, old.Format()))

	upgraded := &Table{Members: []Member{knows("a", true, newer, Pair{BuildVersion, "v2.0.0"}), knows("b", true, newer)}}
	var refused *OldBuild
	require.ErrorAs(t, upgraded.Admits(old.ID, old.Format()), &refused)
	require.Equal(t, &OldBuild{Silo: "c", Knows: 1, Writes: 2, Requires: "v2.0.0"}, refused)
	require.ErrorContains(t, refused, "start it with build v2.0.0 or a later one")

	l := NewLead(LeadConfig{}, 0, Applied{Table: upgraded})
	require.Equal(t, []Effect{Reject{old.Run, refused}}, l.Step(0, Asked{Join{old}}, nil))
	old.Versions = []Pair{newer}
	require.Equal(t, []Effect{Propose{[]Command{Join{old}}}}, l.Step(0, Asked{Join{old}}, nil))
}
