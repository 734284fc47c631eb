package churn

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// idleMessages returns how many messages each silo of an idle cluster receives per second, apart from those of the Raft logs.
func idleMessages(t *testing.T, silos int) (perSecond float64) {
	const period = 30 * time.Second

	synctest.Test(t, func(t *testing.T) {
		c := start(t, silos, *variables, func(config *silo.Config) { config.Memory = silo.NewMemory() })
		time.Sleep(10 * time.Second)

		before := c.received("messages")
		time.Sleep(period)
		perSecond = (c.received("messages") - before) / period.Seconds() / float64(silos)
	})

	return perSecond
}

// Only the comparison of replicas grows with the cluster: two messages in ten seconds for each other silo.
func TestIdleMessages(t *testing.T) {
	small := idleMessages(t, 10)
	large := idleMessages(t, *silos)
	attr(t, "messages-small", small)
	attr(t, "messages-large", large)

	if *noLimits {
		return
	}

	require.Less(t, large-small, 0.3*float64(*silos-10))
}
