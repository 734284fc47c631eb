package identity

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// These are the handshakes of release 0.4, of the previous release and of this one.
var (
	release04   = introduction{Run: consensus.Run{Store: "other", Addr: "other:1", KnowsZones: true}}
	lastRelease = introduction{Run: release04.Run, Format: view.Oldest}
	thisRelease = introduction{Run: release04.Run, Format: view.Format}
)

func TestOnlyAFirstStartEndsAtASiloOfRelease04(t *testing.T) {
	t.Parallel()
	for _, hasServed := range []bool{false, true} {
		aborted := false
		c := &releaseCheck{hasServed: hasServed, abortStart: func(error) { aborted = true }}
		require.NoError(t, c.checkPeer(lastRelease))
		require.NoError(t, c.checkPeer(thisRelease))
		require.False(t, aborted)

		require.Equal(t, &view.TooOld{Addr: "other:1"}, c.checkPeer(release04))
		require.Equal(t, !hasServed, aborted)
	}
}

func TestARollingUpgradeCannotSkipARelease(t *testing.T) {
	t.Parallel()
	oldMember := func() string { return "old:1" }

	starting := &releaseCheck{}
	require.NoError(t, starting.checkPeer(lastRelease), "the membership is not known yet")
	require.Equal(t, &view.TooOld{Addr: "old:1"}, starting.checkMembers(oldMember))

	rejoining := &releaseCheck{hasServed: true}
	require.NoError(t, rejoining.checkPeer(lastRelease))
	require.NoError(t, rejoining.checkMembers(oldMember), "a stray old silo must not end one that has served")
	require.NoError(t, rejoining.checkPeer(lastRelease))
}

func TestTheLastReleaseIsRefusedWhileAnOlderMemberIsLeft(t *testing.T) {
	t.Parallel()
	oldMember := "old:1"
	c := &releaseCheck{abortStart: func(error) {}}
	require.NoError(t, c.checkPeer(thisRelease))
	require.NoError(t, c.checkMembers(func() string { return oldMember }), "all silos were stopped")

	require.ErrorAs(t, c.checkPeer(lastRelease), new(*view.TooOld))
	require.NoError(t, c.checkPeer(thisRelease))

	oldMember = ""
	require.NoError(t, c.checkPeer(lastRelease))
}

func TestOldMembersAreFoundByTheirVersions(t *testing.T) {
	t.Parallel()
	format7 := view.Pair{Name: "format", Value: "7"}
	for name, c := range map[string]struct {
		versions []view.Pair
		want     string
	}{
		"0.3":          {[]view.Pair{{Name: "format", Value: "6"}}, "b:1"},
		"0.4":          {[]view.Pair{format7, {Name: "oldest", Value: "6"}}, "b:1"},
		"0.5":          {[]view.Pair{format7}, ""},
		"this release": {[]view.Pair{view.FormatVersion()}, ""},
	} {
		table := view.Frozen(1, nil,
			view.Member{Run: view.Run{ID: "a"}, Addr: "a:1", Versions: c.versions},
			view.Member{Run: view.Run{ID: "b"}, Addr: "b:1", Versions: c.versions})
		require.Equal(t, c.want, findOldMember(table, "a", func(view.SiloID) bool { return true }), name)
	}
}

func TestAnApplicantIsJudgedByItsLastHandshake(t *testing.T) {
	t.Parallel()
	s := &Self{releases: &releaseCheck{}}
	s.releases.recordJoiner(release04)
	require.True(t, s.IsOldApplicant("other"))

	s.releases.recordJoiner(lastRelease)
	require.False(t, s.IsOldApplicant("other"))

	for i := range 2 * maxOldJoiners {
		s.releases.recordJoiner(introduction{Run: consensus.Run{Store: fmt.Sprint(i)}})
	}
	require.LessOrEqual(t, len(s.releases.oldJoiners), maxOldJoiners)
}
