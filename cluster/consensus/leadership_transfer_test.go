package consensus

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestFailedHandOversDoNotStopALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		l := c.leader()
		dead := (l + 1) % 3
		c.kill(dead)

		for range 3 {
			c.propose(l, "a")
			time.Sleep(100 * time.Millisecond)
			require.Error(t, c.groups[l].HandTo(c.servers[dead]))
		}

		c.propose(l, "b")
	})
}

func TestAnEntryWaitsForAHandOverThatFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		l := c.leader()
		dead := (l + 1) % 3
		c.kill(dead)
		failed := make(chan error)
		go func() { failed <- c.groups[l].HandTo(c.servers[dead]) }()
		synctest.Wait()
		p, err := c.groups[l].Submit([]byte("a"))
		require.NoError(t, err)

		synctest.Wait()
		require.Equal(t, 1, c.groups[l].Stats().Waiting)
		require.Error(t, <-failed)

		_, err = p.Wait(within(t, time.Second))
		require.NoError(t, err)
	})
}

func TestStepDownChoosesAVoterThatAnswers(t *testing.T) {
	t.Parallel()
	for offset := 1; offset <= 2; offset++ {
		synctest.Test(t, func(t *testing.T) {
			c := newTrio(t, 3, nil)
			l := c.leader()
			time.Sleep(time.Second) // both have the whole log
			c.kill((l + offset) % 3)
			began := time.Now()
			require.NoError(t, c.groups[l].StepDown())

			c.propose(c.leader(l), "a")
			require.Less(t, time.Since(began), 50*time.Millisecond)
		})
	}
}

func TestALoneVoterCannotStepDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 1, nil)
		l := c.leader()
		require.ErrorIs(t, c.groups[l].StepDown(), errNoSuccessor)
		c.propose(l, "a")
	})
}

func TestTwoStepDownsAtOnceEndTogether(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		g := c.groups[c.leader()]
		began := time.Now()
		other := make(chan error)
		_, err := g.Submit([]byte("a"))
		require.NoError(t, err)

		go func() { other <- g.StepDown() }()
		require.NoError(t, errors.Join(g.StepDown(), <-other))
		require.Less(t, time.Since(began), 50*time.Millisecond)
	})
}

func TestASuccessorMustHaveTheSameLastEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		former := c.leader()
		end := c.groups[former].raft.LastIndex()
		require.NoError(t, c.groups[former].StepDown())
		g := c.groups[c.leader(former)]
		time.Sleep(time.Second)
		s, term := raft.Server{ID: raft.ServerID(c.servers[former].ID), Address: raft.ServerAddress(c.servers[former].Addr)}, g.raft.CurrentTerm()
		require.True(t, g.hasEntry(s, entryID{g.raft.LastIndex(), term}))
		require.False(t, g.hasEntry(s, entryID{end, term}), "that one is of the reign before")
	})
}
