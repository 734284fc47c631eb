package world

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

func TestAvailabilityNeedsThreeVotersInEachLog(t *testing.T) {
	t.Parallel()
	silo, replica := cluster.SiloReport{Log: cluster.LogVoter}, cluster.LedgerReplica{Voter: true}
	status := &cluster.Report{
		Silos:   []cluster.SiloReport{silo, silo, {Log: cluster.LogNonVoter}},
		Ledgers: []cluster.LedgerReport{{Number: 1, Replicas: []cluster.LedgerReplica{replica, replica, {}}}},
	}
	require.ErrorContains(t, hasThreeVoters(status), "the membership log")
	status.Silos[2] = silo
	require.ErrorContains(t, hasThreeVoters(status), "ledger 1")
	status.Ledgers[0].Replicas[2] = replica
	require.NoError(t, hasThreeVoters(status))
}
