package device

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
)

func TestAWriteReplacesAChangeThatComesLate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		subject string
		hers    action
		his     []action
		want    string
		sum     int64
	}{
		{"multi", adding(1), []action{adding(2)}, "[2]", 0},
		{"set", adding(1), []action{adding(1), removing(1)}, "[]", 0},
		{"rwset", removing(1), []action{adding(1)}, "[1]", 0},
		{"rwset", removing(1), []action{removing(1), adding(1)}, "[1]", 0},
		{"dwflag", removing(1), []action{adding(1)}, "[true]", 0},
		{"tags", adding(1), []action{adding(1), {x: 1, y: 1}}, "[]", 0},
		{"card", adding(1), []action{removing(1)}, "[]", adding(1).amount() + removing(1).amount()},
	} {
		s := missedChange(t, c.subject, c.hers, c.his...)
		s.connect(s.alice)
		s.runUntilIdle()
		require.Equal(t, c.want, s.atSilo(forAll[0]), c.subject)
		require.Equal(t, c.sum, s.read(s.bob).sum, c.subject)
		require.Empty(t, s.bob.f.shared.byID[forAll[0]].removals, c.subject)
	}
}

func TestAnAdditionIsFinishedOnlyWhenItsElementIsRemoved(t *testing.T) {
	t.Parallel()

	s := missedChange(t, "set", adding(1), adding(1))
	s.connect(s.mallory)
	s.runUntilIdle()
	s.disconnect(s.mallory)
	s.do(s.mallory, forAll[0], removing(1))
	ordinals := s.bob.logs.ordinals
	s.connect(s.alice)
	s.runUntilIdle()
	require.Equal(t, "[1]", s.atSilo(forAll[0]))
	require.Equal(t, ordinals, s.bob.logs.ordinals, "a rule would see a removal that nobody has asked for")

	s.connect(s.mallory)
	s.runUntilIdle()
	require.Equal(t, "[]", s.atSilo(forAll[0]))
}

func TestARemovalOutlastsUnshareAndRelease(t *testing.T) {
	t.Parallel()

	s := missedRemoval(t)
	s.bob.f.Unshare(grant.Scope{Variable: forAll[0]})
	s.bob.Release(forAll[0])
	s.act(s.bob)
	s.sync(s.bob)
	s.crash(s.bob)
	s.connect(s.alice)
	s.runUntilIdle()
	require.Equal(t, "[1]", s.atSilo(forAll[0]))

	s.connect(s.bob)
	s.runUntilIdle()
	require.Equal(t, "[]", s.atSilo(forAll[0]))

	s.bob.Release(forAll[0])
	require.False(t, s.bob.Asked(forAll[0]))
}
