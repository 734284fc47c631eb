package silo

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

func TestABackupSaysThatItLacksADeadNonVoter(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		c.withNonVoter()
		c.config.Network.Kill("d:1")
		time.Sleep(15 * time.Second)
		var partial *cluster.Backup
		require.NoError(c, c.operate(func(o *cluster.Operator) error {
			_, err := o.Backup(c.Context(), c.TempDir(), cluster.BackupOptions{})
			require.ErrorIs(c, err, cluster.ErrIncomplete)
			partial, err = o.Backup(c.Context(), c.TempDir(), cluster.BackupOptions{Partial: true})
			return err
		}))

		require.Equal(c, []string{"d:1"}, partial.Missing)
		c.remove("d:1", false)
		require.Empty(c, c.backUp("new").Missing)
	})
}

func TestABackupRightAfterADrainIsComplete(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		c.withNonVoter()
		c.config.Network.Delay(func(from, to string) time.Duration {
			if from == "d:1" && to != "operator:1" { // the handover takes a while
				return 20 * time.Millisecond
			}
			return 0
		})

		require.NoError(c, c.operate(func(o *cluster.Operator) error { return o.Drain(c.Context(), "d:1", nil) }))
		c.backUp("new")
		c.hasAllKeys(c.start("e:1", "e:1", "new"))
	})
}
