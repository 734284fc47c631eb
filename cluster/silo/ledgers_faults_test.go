package silo_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// Silos die, stop, are cut off and return, faster than replicas move. Afterwards every ledger is where it is wanted, and all
// money is there. SIM_SEEDS says how many orders of faults are tried, from 1 to 20; each takes some seconds.
func TestLedgersSettleAfterRandomFaults(t *testing.T) {
	seeds, _ := strconv.Atoi(os.Getenv("SIM_SEEDS"))
	for seed := range uint64(min(max(seeds, 1), 20)) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { randomFaults(t, seed) })
		})
	}
}

func randomFaults(t *testing.T, seed uint64) {
	const silos = 6
	rng := rand.New(rand.NewPCG(seed, 0))
	f := newFleet(t, silos, silo.Config{Ledgers: 4, LedgerReplicas: 3 + 2*int(seed%2)})
	client, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
	require.NoError(t, err)
	defer client.Close()

	fill(t, client)
	audit := pay(t, client)
	wait := func() { time.Sleep(time.Duration(rng.IntN(5000)) * time.Millisecond) }
	for range 8 {
		order := rng.Perm(silos)
		some := order[:1+rng.IntN(3)]
		switch rng.IntN(3) {
		case 0:
			for _, i := range some {
				f.kill(i)
				wait()
			}
			f.start(some...)
		case 1:
			for _, i := range some {
				require.NoError(t, f.up[i].Stop(within(t, 15*time.Second)))
				delete(f.up, i)
			}
			f.start(some...)
		default:
			for _, do := range []func(a, b string){f.config.Network.Cut, f.config.Network.Heal} {
				for _, i := range some {
					for _, j := range order[len(some):] {
						do(fleetAddr(i), fleetAddr(j))
					}
				}

				wait()
			}
		}
	}

	time.Sleep(5 * time.Second)
	f.placed()
	audit()
}
