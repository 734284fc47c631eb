package silo

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/variable"
)

var (
	onOneSilo    = variable.By[string](variable.Counter("test.onOneSilo", variable.Replicas(1)))
	onThreeSilos = variable.By[string](variable.Counter("test.onThreeSilos"))
)

// someKeys is enough keys for each silo to have some.
const someKeys = 40

// withNonVoter starts the voters a, b and c, and d, which has no vote. It adds 1 to some keys of onOneSilo.
func (c *testNetwork) withNonVoter() []*server {
	c.config.Grains = append(c.config.Grains, variable.CounterKindBy(onOneSilo), variable.CounterKindBy(onThreeSilos))
	silos := append(c.stocked(), c.start("d:1", "a:1", ""))
	time.Sleep(5 * time.Second)

	for key := range someKeys {
		require.NoError(c, onOneSilo.At(silos[0], fmt.Sprint(key)).Add(c.Context(), 1))
	}

	return silos
}

// hasAllKeys requires that reads at Majority show what withNonVoter has written.
func (c *testNetwork) hasAllKeys(s *server) {
	for key := range someKeys {
		n, err := onOneSilo.At(s, fmt.Sprint(key)).Value(variable.WithLevel(c.Context(), variable.Majority))
		require.NoError(c, err)
		require.EqualValues(c, 1, n, "key %d", key)
	}
}

func TestAMajorityReadNeverMissesAWriteBehindAPartition(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.withNonVoter()
		ctx := variable.WithLevel(c.Context(), variable.Majority)
		c.cutOff("c:1")
		c.cutOff("d:1")
		var writes sync.WaitGroup
		written := make([]bool, someKeys)
		for key := range written {
			writes.Go(func() { written[key] = onThreeSilos.At(silos[3], fmt.Sprint(key)).Add(ctx, 1) == nil })
		}

		writes.Wait()
		require.Contains(c, written, true)
		time.Sleep(15 * time.Second)

		for key := range written {
			if n, err := onThreeSilos.At(silos[0], fmt.Sprint(key)).Value(ctx); written[key] && err == nil {
				require.EqualValues(c, 1, n, "key %d", key)
			}
		}
	})
}

// The silo that is cut off does not learn that the others have replaced it.
func TestAReadAtAllNeverMissesAWriteAtReplacedReplicas(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.withNonVoter()
		all := variable.WithLevel(c.Context(), variable.All)
		c.cutOff("d:1")
		c.config.Network.Cut("c:1", "d:1")
		time.Sleep(15 * time.Second)

		for key := range someKeys {
			require.NoError(c, onOneSilo.At(silos[0], fmt.Sprint(key)).Add(c.Context(), 1))
		}

		var reads sync.WaitGroup
		errs := make([]error, someKeys)
		for key := range errs {
			reads.Go(func() { _, errs[key] = onOneSilo.At(silos[3], fmt.Sprint(key)).Value(all) })
		}

		reads.Wait()
		require.NotContains(c, errs, nil)
		require.ErrorContains(c, errors.Join(errs...), "may have replaced the replicas")
	})
}

func TestLevelsGoOnWithoutASiloThatHasHandedOver(t *testing.T) {
	onTestNetwork(t, func(c *testNetwork) {
		silos := c.withNonVoter()
		c.stop(silos[3])
		time.Sleep(time.Second)
		c.hasAllKeys(silos[0])
	})
}
