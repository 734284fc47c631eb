package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// Tunings belong to the whole process, so this test is not parallel. MARTINELLI_TUNINGS=random=SEED repeats a choice.
func TestHistoriesWithOtherTunings(t *testing.T) {
	faults.Need(t)
	given := os.Getenv(tuning.Variable)
	defer func() { require.NoError(t, tuning.Set(given)) }()

	for _, ledgers := range []int{0, 3} {
		for _, choice := range []string{"off", cmp.Or(given, choiceOf("random", rand.Uint64N(1e6)))} {
			t.Run(fmt.Sprintf("%s, %d ledgers", choice, ledgers), func(t *testing.T) {
				require.NoError(t, tuning.Set(choice))
				synctest.Test(t, func(t *testing.T) { checkInMemory(t, ledgers) })
			})
		}
	}
}

// checkInMemory has transactions get in each other's way before a silo dies, while it is away, and after it is back.
func checkInMemory(t *testing.T, ledgers int) {
	c := graintest.StartWith(t, graintest.Config{Silos: silos, Grains: hosted(nil, false), Ledgers: ledgers})
	for i := range silos * silos {
		c.Delay(i/silos, i%silos, time.Millisecond) // so that transactions overlap
	}

	l := &load{history: newHistory(), stop: make(chan struct{}), clients: slices.Repeat([]*cluster.Client{c.Client}, clients)}
	l.walks.ledgers = ledgers
	seed := rand.Uint64()
	t.Log("seed of the load:", seed)
	l.addCallers(seed, walkersPerClient, (*caller).walk)
	l.addCallers(seed, rushers, (*caller).rush)

	for _, then := range []func(int){c.Kill, c.Restart, func(int) { l.end() }} {
		for began, want := time.Now(), l.walks.committed.Load()+leastTuned/2; l.walks.committed.Load() < want; time.Sleep(time.Millisecond) {
			if time.Since(began) > 2*time.Minute {
				t.Error("transactions have stopped committing")
				break
			}
		}

		then(int(seed % silos))
	}

	c.Settle()
	require.NoError(t, l.readLists(t.Context()))
	ops := l.history.close()
	rest := &finalState{}
	require.NoError(t, rest.read(t.Context(), l))
	require.Empty(t, slices.Concat(answered(ops, nil), serial(ops), rest.checkMarks(ops)))
	require.Empty(t, apart(rest.replicas))
}
