package dataflow_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	Shown   = variable.By[string](variable.GCounter("shown"))
	Budget  = variable.Register[uint64]("budget")
	Budgets = variable.By[string](variable.Register[uint64]("budgets"))
)

// campaign is a cluster with one invariant, and the runs of its action.
type campaign struct {
	*graintest.Cluster
	t       *testing.T
	runs    chan dataflow.Crossing
	results chan func() error // of the next runs; further ones succeed
}

func startCampaign[L dataflow.Limit[string]](t *testing.T, limit L) campaign {
	runs, results := make(chan dataflow.Crossing, 100), make(chan func() error, 100) // more than any test expects
	rule := dataflow.Invariant("stop", Shown, limit, func(ctx context.Context, _ grains.Caller, _ string) error {
		runs <- dataflow.CrossingOf(ctx)
		select {
		case result := <-results:
			return result()
		default:
			return nil
		}
	})

	number := wire.UintCodec[uint64]()
	return campaign{graintest.Start(t, 3, []grains.Kind{
		variable.GCounterKindBy(Shown), variable.RegisterKind(Budget, number), variable.RegisterKindBy(Budgets, number), rule.Kind(),
	}), t, runs, results}
}

func (c campaign) show(at variable.Place, n uint64, ads ...string) {
	c.t.Helper()
	for _, ad := range ads {
		require.NoError(c.t, Shown.At(at, ad).Add(c.t.Context(), n))
	}
}

// ran waits for longer than the backoff after a failure, and checks the IDs of the runs since its last call. It ignores the
// epoch, which is the suffix of an ID after a restarted silo has led the ledger.
func (c campaign) ran(want ...string) (all []dataflow.Crossing) {
	c.t.Helper()
	time.Sleep(5 * time.Second)
	var got []string
	for len(c.runs) > 0 {
		run := <-c.runs
		all = append(all, run)
		got = append(got, strings.Join(strings.Split(run.ID, "/")[:3], "/"))
	}

	require.ElementsMatch(c.t, want, got)
	return all
}

func TestInvariantRunsOncePerCrossingUnderFaults(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*graintest.Cluster, int){
		"kill":      (*graintest.Cluster).Kill,
		"pause":     (*graintest.Cluster).Pause,
		"partition": func(c *graintest.Cluster, i int) { c.Partition(i) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := startCampaign(t, variable.AtLeast(10))
				ads := slices.DeleteFunc(numbered("ad", 100), func(ad string) bool { return holder(c.Cluster, "stop", ad) != 0 })[:3]
				c.show(c, 9, ads...)
				c.show(c, 1, ads[0])
				c.ran("stop/" + ads[0] + "/1")
				fault(c.Cluster, 0)

				if c.Silo(0) != nil {
					c.show(c.Silo(0), 1, ads[:2]...) // both sides see the crossing
				}

				c.show(c.Silo(1), 1, ads[:2]...)
				time.Sleep(10 * time.Second)
				c.ran("stop/" + ads[1] + "/1")
				c.Heal()

				if c.Silo(0) == nil {
					c.Restart(0)
				}

				c.Settle()
				c.show(c, 1, ads...)
				c.ran("stop/" + ads[2] + "/1")
			})
		})
	}
}

func TestFailedActionRunsAgainWithTheSameCrossing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := startCampaign(t, variable.AtLeast(10))
		c.results <- func() error { return errors.Join(Shown.At(c, "a/b").Add(t.Context(), 1), errors.New("not now")) }
		c.results <- func() error { panic("as asked") }
		c.show(c, 12, "a/b")
		want := dataflow.Crossing{ID: "stop/a%2Fb/1", Number: 1, Amount: 12, Threshold: 10}
		require.Equal(t, []dataflow.Crossing{want, want, want}, c.ran(want.ID, want.ID, want.ID))
	})
}

func TestActionThatEndsDuringAPlannedStopIsNotRepeated(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := startCampaign(t, variable.AtLeast(1))
		c.results <- func() error {
			time.Sleep(3 * time.Second)
			return nil
		} // its context ends after two

		c.show(c, 1, "ad")
		<-c.runs
		require.NoError(t, c.Stop(t.Context(), holder(c.Cluster, "stop", "ad")))
		c.ran()
	})
}

func TestThresholdIsRaisedAndLowered(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := startCampaign(t, Budgets)
		set := func(n uint64) { require.NoError(t, Budgets.At(c, "ad").Set(t.Context(), n)) }
		c.show(c, 10, "ad", "without a budget")
		set(11)
		c.ran()
		set(10)
		c.ran("stop/ad/1")

		for _, reached := range []uint64{5, 10} {
			set(reached)
			c.ran()
		}

		set(20)
		c.ran()
		c.show(c, 10, "ad")
		c.ran("stop/ad/2")
		set(30)
		c.ran()
		set(15)
		require.Equal(t, []dataflow.Crossing{{ID: "stop/ad/3", Number: 3, Amount: 20, Threshold: 15}}, c.ran("stop/ad/3"))
	})
}

func TestCrossingsSurviveARestartOfAllSilos(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := startCampaign(t, Budget)
		c.show(c, 10, "done")
		c.show(c, 9, "pending", "later")
		require.NoError(t, Budget.On(c).Set(t.Context(), 10))
		c.ran("stop/done/1")

		for range cap(c.results) {
			c.results <- func() error { return errors.New("not now") }
		}

		c.show(c, 1, "pending")
		require.Equal(t, "stop/pending/1", (<-c.runs).ID)

		for i := range 3 {
			c.Kill(i)
		}

		synctest.Wait()
		for len(c.results)+len(c.runs) > 0 {
			select {
			case <-c.results:
			case <-c.runs:
			}
		}

		var all sync.WaitGroup
		for i := range 3 {
			all.Go(func() { c.Restart(i) })
		}

		all.Wait()
		c.Settle()
		require.Equal(t, "stop/pending/1", c.ran("stop/pending/1")[0].ID)

		c.show(c, 1, "done", "pending", "later")
		c.ran("stop/later/1")
	})
}

func TestABusyCounterDoesNotHurryAFailingAction(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := startCampaign(t, variable.AtLeast(1))
		for range cap(c.results) {
			c.results <- func() error { return errors.New("not now") }
		}

		for range 50 {
			c.show(c, 1, "ad")
			time.Sleep(20 * time.Millisecond)
		}

		require.InDelta(t, 7, len(c.runs), 2, "pauses double from 10 ms")
	})
}

func TestActionsThatWaitDelayNoOthers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := startCampaign(t, variable.AtLeast(1))
		const ads = 90
		for range ads {
			c.results <- func() error {
				time.Sleep(3 * time.Second)
				return nil
			}
		}

		c.show(c, 1, numbered("ad", ads)...)
		time.Sleep(2 * time.Second)
		require.Len(t, c.runs, ads)

		time.Sleep(3 * time.Second)
	})
}
