package silo_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

func TestAHealthyClusterOfThreeSurvivesALossRightAfterAJoin(t *testing.T) {
	t.Parallel()
	for _, ledgers := range []int{1, 3} {
		t.Run(fmt.Sprint("ledgers=", ledgers), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, 2, silo.Config{Ledgers: ledgers})
				client, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
				require.NoError(t, err)
				defer client.Close()

				fill(t, client)

				f.start(2)
				require.Eventually(t, func() bool { return f.report().Healthy() }, time.Minute, time.Millisecond)
				f.kill(0)
				time.Sleep(15 * time.Second)
				requireCapital(t, client)
			})
		})
	}
}
