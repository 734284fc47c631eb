package silo

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

// After a power cut, each log is replayed when it has elected a leader. If the membership log is first, all silos answer an
// administrator while their ledgers are still empty. The order is random, so the test has several rounds.
func TestABackupOfSilosThatStartHasTheWholeLedger(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		c.config.Disk = NewDisk()
		silos := make([]*server, 2)
		var starting sync.WaitGroup
		startAll := func() {
			for i, name := range []string{"a", "b"} {
				starting.Go(func() { silos[i] = c.start(name+":1", "a:1,b:1", name) })
			}
		}

		startAll()
		starting.Wait()
		c.transactionAt(silos[0])
		committed := c.backUp("before").Position

		for range 8 {
			c.config.Disk = c.config.Disk.CutPower(0, 0)
			for _, s := range silos {
				killServer(s)
			}

			startAll()
			require.NoError(c, c.operate(func(o *cluster.Operator) (err error) {
				for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(20 * time.Millisecond) {
					var b *cluster.Backup
					b, err = o.Backup(c.Context(), c.TempDir(), cluster.BackupOptions{})
					if err == nil {
						assert.GreaterOrEqual(c, b.Position, committed)
						break
					}
				}

				return err
			}))

			starting.Wait()
		}
	})
}
