package scaledown

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

func (s *site) requireLeaders() {
	time.Sleep(10 * time.Second)

	status := s.status()
	require.NotEmpty(s.t, status.Leader)
	require.NotEmpty(s.t, status.LedgerLeader)
	for i, ledger := range status.Ledgers {
		require.NotEmpty(s.t, ledger.Leader, "ledger %d of those in the status", i)
	}
}

// All voters leave at once, and their handovers use up most of the time. The silos that stay must have a majority afterwards.
func TestVotersThatRunOutOfTimePassTheirVotesOn(t *testing.T) {
	simulate(t, 8, func(t *testing.T, s *site) {
		fill(t.Context(), t, s.Silos[0], banned, 200)

		var voters []int
		for i := range s.Silos {
			if s.reportOf(i).Log == cluster.LogVoter {
				voters = append(voters, i)
			}
		}
		require.GreaterOrEqual(t, len(voters), 5) // the two logs may have different voters

		s.Network.Delay(func(string, string) time.Duration { return 20 * time.Millisecond })
		s.Network.Messages.Tamper(func(_, _ string, service actor.Service) (bool, time.Duration) {
			return service == link.ServiceRepairs, 20 * time.Millisecond
		})
		require.ErrorIs(t, s.terminate(voters...), silo.ErrNotHandedOver)

		s.requireLeaders()
	})
}

// followers returns the silos that do not lead the membership log.
func (s *site) followers() (followers []int) {
	leader := s.status().Leader
	for i := range s.Silos {
		if s.addr(i) != leader {
			followers = append(followers, i)
		}
	}

	return followers
}

// The first silo exits with its vote, because the others are a majority. For a moment, the leader still takes it for responsive.
func TestASiloLeavesJustAfterAnotherHasExited(t *testing.T) {
	for first := range 2 {
		simulate(t, 3, func(t *testing.T, s *site) {
			followers := s.followers()
			require.Len(t, followers, 2)

			require.NoError(t, s.terminate(followers[first]))
			require.NoError(t, s.terminate(followers[1-first]))

			s.requireLeaders()
		})
	}
}

// The further ledgers have their own voters, and their leaders take the votes later than the leader of the membership does.
func TestLedgersKeepTheirMajorityWhenTwoOfThreeSilosLeave(t *testing.T) {
	for gap := time.Duration(0); gap < 1500*time.Millisecond; gap += 250 * time.Millisecond {
		simulateWithLedgers(t, 3, 3, func(t *testing.T, s *site) {
			followers := s.followers()
			require.Len(t, followers, 2)

			first := make(chan error, 1) // for the one result
			go func() { first <- s.terminate(followers[0]) }()
			time.Sleep(gap)

			require.NoError(t, s.terminate(followers[1]))
			require.NoError(t, <-first)

			s.requireLeaders()
		})
	}
}

// The crashed silo must keep its vote. With it, the two silos that stay are a majority.
func TestASiloLeavesWhileAnotherRestarts(t *testing.T) {
	for gap := time.Duration(0); gap < 3*time.Second; gap += 600 * time.Millisecond {
		simulate(t, 3, func(t *testing.T, s *site) {
			followers := s.followers()
			crashed, leaving := followers[0], followers[1]

			s.Kill(crashed)
			time.Sleep(gap)
			_ = s.terminate(leaving) // its handover may wait for the crashed silo in vain

			time.Sleep(5 * time.Second)
			require.NoError(t, s.Start(t.Context(), crashed))

			s.requireLeaders()
		})
	}
}
