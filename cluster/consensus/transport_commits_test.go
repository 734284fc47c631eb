package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestFollowersHearOfACommitAtOnceAndOnlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var sent requests
		c := newTrio(t, 3, func(cfg *Config) {
			cfg.Guard = &sent
			cfg.Beat = 100 * time.Millisecond
			cfg.Prompt = true
		})

		l := c.leader()
		time.Sleep(time.Second)
		sent.Store(0)

		for i := range uint64(100) {
			c.propose(l, "entry")
			synctest.Wait()

			for _, g := range c.groups {
				require.Equal(t, i+1, g.AppliedIndex())
			}

			time.Sleep(100 * time.Millisecond)
		}

		require.LessOrEqual(t, float64(sent.Swap(0))/2/100, 3.1, "an entry, its commit and a heartbeat")
		time.Sleep(10 * time.Second)
		require.InDelta(t, 10+1, float64(sent.Load())/2/10, 0.5, "as in TestAnIdleLeaderSendsLittle")
	})
}

func TestACommitIsToldWithinItsTermAndWhatWasCompared(t *testing.T) {
	t.Parallel()
	raised := func(term, end uint64) uint64 {
		r := raft.AppendEntriesRequest{Term: term, PrevLogEntry: end, LeaderCommitIndex: 5}
		(&commit{term: 3, index: 8}).raiseCommitIndex(&r)
		return r.LeaderCommitIndex
	}
	require.Equal(t, []uint64{8, 7, 5, 5}, []uint64{raised(3, 9), raised(3, 7), raised(2, 9), raised(4, 9)})
}

func TestAnExpectedBatchCarriesTheCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, func(cfg *Config) {
			cfg.Beat = 100 * time.Millisecond
			cfg.Prompt = true
			cfg.CommitLag = 20 * time.Millisecond
		})

		l := c.leader()
		applied := func() (sum uint64) {
			synctest.Wait()
			for _, g := range c.groups {
				sum += g.AppliedIndex()
			}
			return sum
		}

		time.Sleep(time.Second)
		for _, g := range c.groups {
			g.Expect(func() bool { return true })
		}

		c.propose(l, "first")
		require.EqualValues(t, 1, applied(), "only the leader knows of the commit")
		c.propose(l, "second")
		require.EqualValues(t, 2+1+1, applied())

		time.Sleep(100 * time.Millisecond)
		require.EqualValues(t, 3*2, applied(), "the expected batch has not come")
	})
}
