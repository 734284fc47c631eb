package silo_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// It joins, gets its lease and gets its slots, each by an entry of the membership's log.
func TestALoneSiloServesBeforeItsFirstTick(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		newFleet(t, 1, silo.Config{})
		require.Less(t, time.Since(began), 50*time.Millisecond)
	})
}
