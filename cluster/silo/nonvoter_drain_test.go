package silo

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
)

func (c *testNetwork) status() (r *cluster.Report) {
	require.NoError(c, c.operate(func(o *cluster.Operator) (err error) {
		r, err = o.Inspect(c.Context(), cluster.Inspection{})
		return err
	}))
	return r
}

func TestACrashedNonVoterIsAProblemUntilItIsForgotten(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		log, err := os.Create(filepath.Join(c.root, "log"))
		require.NoError(c, err)
		defer log.Close()
		c.config.Forget, c.config.Logger = 30*time.Second, slog.New(slog.NewTextHandler(log, nil))
		c.withNonVoter()
		c.config.Network.Kill("d:1")
		time.Sleep(15 * time.Second)
		require.Regexp(c, "silo d:1 is dead", c.status().Problems)

		time.Sleep(30 * time.Second)
		require.Empty(c, c.status().Problems)
		logged, err := os.ReadFile(log.Name())
		require.NoError(c, err)
		require.Contains(c, string(logged), "without a handover")
	})
}

func TestADrainFailsIfTheHandoverDoes(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		c.withNonVoter()
		c.config.Network.Messages.Tamper(func(from, _ string, s actor.Service) (bool, time.Duration) {
			return from == "d:1" && (s == link.ServiceVariables || s == link.ServiceRepairs), 0
		})
		err := c.operate(func(o *cluster.Operator) error { return o.Drain(c.Context(), "d:1", nil) })
		require.ErrorIs(c, err, cluster.ErrNotHandedOver)
	})
}

func TestAHandoverIsRecordedThoughTheLedgerIsSlow(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.withNonVoter()
		c.config.Network.Messages.Tamper(func(from, _ string, s actor.Service) (bool, time.Duration) {
			if from == "d:1" && s == link.ServicePropose {
				return false, 1200 * time.Millisecond
			}
			return false, 0
		})

		require.NoError(c, c.operate(func(o *cluster.Operator) error { return o.Drain(c.Context(), "d:1", nil) }))
		c.stop(silos[3])
		status := c.status()
		require.Empty(c, status.Problems)
		require.Regexp(c, "silo d:1 is dead", status.Warnings)
	})
}
