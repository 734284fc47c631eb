package churn

import (
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

var (
	silos     = flag.Int("silos", 15, "the size of the cluster that a silo joins")
	variables = flag.Int64("variables", 1000, "the number of variables in the cluster")
	noLimits  = flag.Bool("no-limits", false, "only report the figures, for the benchmark to judge")
)

// After a join every pair of silos compares the variables that it shares. So the traffic may grow with the number of pairs, and
// with the number of variables. It must not grow with the variables times the silos, or with the pairs times the silos.
func TestJoinTraffic(t *testing.T) {
	const bytesPerPair, bytesPerVariable = 1000, 1000

	var bytes float64
	synctest.Test(t, func(t *testing.T) {
		c := start(t, *silos, *variables, func(config *silo.Config) { config.Memory = silo.NewMemory() })
		before := c.received("bytes")

		c.add(1)
		time.Sleep(5 * time.Second)
		bytes = c.received("bytes") - before

		c.requireAllWrites()
	})
	attr(t, "bytes", bytes)

	if *noLimits {
		return
	}

	pairs := *silos * (*silos + 1)
	require.Less(t, bytes, float64(pairs*bytesPerPair)+float64(*variables*bytesPerVariable))
}
