package sagas

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// withConfig is with for a cluster that has other settings than the defaults.
func withConfig(t *testing.T, config graintest.Config, sagas []txn.SagaOf[Trip], test func(t *testing.T, b *bench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bench{world: newWorld(), t: t}
		b.kinds = b.build(sagas...)
		config.Grains = b.kinds
		b.Cluster = graintest.StartWith(t, config)
		test(t, b)
	})
}

// childrenOfSize returns the function next for n children with that many bytes each.
func childrenOfSize(n, bytes int) func(*Trip, int) (Trip, bool) {
	return func(_ *Trip, i int) (Trip, bool) { return Trip{Note: strings.Repeat("x", bytes)}, i < n }
}

func countChild(t *Trip, _ int, _ Trip, err error) {
	if err == nil {
		t.Made = append(t.Made, "child")
	}
}

func TestLargeChildrenAreStartedAndCollected(t *testing.T) {
	// The children finish at the same moment, and their data change completely.
	rewrite := func(_ context.Context, _ grains.Caller, t *Trip) error {
		t.Note = strings.ToUpper(t.Note)
		return nil
	}

	child := txn.Saga("child", txn.Call(rewrite, nil).Named("rewrite").After(time.Second))

	for name, c := range map[string]struct {
		config   graintest.Config
		n, bytes int
	}{
		"40 kB":            {graintest.Config{Silos: 3}, 32, 40_000},
		"at the limit":     {graintest.Config{Silos: 3}, 5, 255 << 10},
		"several ledgers":  {graintest.Config{Silos: 3, Ledgers: 2}, 12, 250_000},
		"small MaxMessage": {graintest.Config{Silos: 3, Ledgers: 2, MaxMessage: 32 << 10}, 8, 20_000},
	} {
		t.Run(name, func(t *testing.T) {
			parent := txn.Saga("parent", txn.Children(child, c.n, childrenOfSize(c.n, c.bytes), countChild))
			withConfig(t, c.config, sagas{parent, child}, func(t *testing.T, b *bench) {
				for silo := range 3 { // One of them leads the ledger, and needs no message to commit.
					data, err := b.wait(b.start(parent, b.idAt(silo, "parent", "p"), Trip{}))
					require.NoError(t, err)
					require.Len(t, data.Made, c.n)
				}
			})
		})
	}
}

func TestWhatFailsAParentDoesNotStopItsCompensation(t *testing.T) {
	child := txn.Saga("child", payStep)
	keep := func(t *Trip, _ int, child Trip, _ error) { t.Note += child.Note }
	panics := func(*Trip, int, Trip, error) { panic("broken") }
	slow := func(*Trip, int, Trip, error) { time.Sleep(3 * time.Second) }
	panicsAtThird := func(_ *Trip, i int) (Trip, bool) {
		if i == 2 {
			panic("broken")
		}
		return Trip{}, true
	}

	// This leaves no room for the compensation, which adds its name to the data.
	fill := func(t *Trip, i int, _ Trip, _ error) {
		t.Note += "x"
		if i == 0 {
			t.Note = strings.Repeat("x", 256<<10-16)
		}
	}

	for name, c := range map[string]struct {
		step    txn.StepOf[Trip]
		cause   string // a part of the error
		dropped string // a part of Status.Cause; "" if no result may be dropped
	}{
		"results outgrow the data":   {step: txn.Children(child, 4, childrenOfSize(20, 60_000), keep), cause: "bytes of data", dropped: "bytes of data"},
		"the data are full":          {step: txn.Children(child, 1, childrenOfSize(20, 0), fill), cause: "bytes of data", dropped: "bytes of data"},
		"ended panics":               {step: txn.Children(child, 2, childrenOfSize(9, 0), panics), cause: "timed out", dropped: "(panic: broken), "},
		"ended outlasts its Timeout": {step: txn.Children(child, 1, childrenOfSize(9, 0), slow).Timeout(time.Second), cause: "timed out"},
		"next panics":                {step: txn.Children(child, 2, panicsAtThird, nil), cause: "timed out"},
		"a child is too large":       {step: txn.Children(child, 2, childrenOfSize(1, 2<<20), nil), cause: "bytes of data"},
		"the child saga is unknown":  {step: txn.Children(txn.Ref[Trip]("gone"), 2, childrenOfSize(1, 0), nil), cause: "timed out"},
	} {
		t.Run(name, func(t *testing.T) {
			parent := txn.Saga("parent", seatStep, c.step).Timeout(2 * time.Minute)
			with(t, 1, sagas{parent, child}, func(t *testing.T, b *bench) {
				run := b.start(parent, "p", Trip{})
				data, err := b.wait(run)
				require.ErrorAs(t, err, new(*txn.Failure), b.status(run).Problem)
				require.ErrorContains(t, err, c.cause)
				require.Equal(t, c.cause == "bytes of data", errors.Is(err, txn.ErrRunLimit))
				require.Equal(t, []string{"seat", "unseat"}, data.Made)
				require.Equal(t, []string{"seat", "unseat"}, b.notes("p"))

				_, dropped, _ := strings.Cut(b.status(run).Cause, "Results are missing")
				require.Equal(t, c.dropped == "", dropped == "", dropped)
				require.Contains(t, dropped, c.dropped)
			})
		})
	}
}

func TestACompensationKeepsResultsThatThisBuildCannotDecode(t *testing.T) {
	child := txn.Saga("child", okStep)
	parent := txn.Saga("parent", brood(child, 1, 1))

	for _, unreadable := range []string{"parent", "child"} {
		t.Run(unreadable, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isOldBuild atomic.Bool
				codec := codecTrip
				codec.Decode = func(b []byte) (Trip, error) {
					if isOldBuild.Load() {
						return Trip{}, errors.New("the data are of a newer version")
					}
					return codecTrip.Decode(b)
				}
				codecs := map[string]wire.Codec[Trip]{"parent": codecTrip, "child": codecTrip}
				codecs[unreadable] = codec

				b := &bench{world: newWorld(), t: t}
				kinds := append(b.build(), txn.SagaKinds(parent, codecs["parent"], errorTable)...)
				kinds = append(kinds, txn.SagaKinds(child, codecs["child"], errorTable, Approved.Codec(codecString))...)
				b.Cluster = graintest.Start(t, 1, kinds)

				run := b.start(parent, "p", Trip{})
				require.Equal(t, 1, b.status(run).Children)
				isOldBuild.Store(true)
				require.NoError(t, run.Cancel(t.Context()))
				b.Advance(time.Minute)
				require.True(t, b.status(run).Stuck)

				isOldBuild.Store(false)
				b.fails(run, "child", txn.ErrCancelled, "0 cancelled")
			})
		})
	}
}

func TestAParentThatOutgrowsMaxMessageCanBeCompensated(t *testing.T) {
	child := txn.Saga("child", payStep)

	// Only the difference travels, so each result changes all of the data.
	keep := func(t *Trip, i int, child Trip, _ error) {
		t.Note = strings.Repeat(fmt.Sprint(i), len(t.Note)+len(child.Note))
	}

	parent := txn.Saga("parent", seatStep, txn.Children(child, 4, childrenOfSize(6, 20_000), keep)).Timeout(10 * time.Second)

	withConfig(t, graintest.Config{Silos: 2, MaxMessage: 32 << 10}, sagas{parent, child}, func(t *testing.T, b *bench) {
		runs := []txn.Run[Trip]{b.start(parent, b.idAt(0, "parent", "p"), Trip{}), b.start(parent, b.idAt(1, "parent", "p"), Trip{})}
		time.Sleep(30 * time.Second)

		// The silo that leads the ledger needs no message to commit, so its run may complete.
		causes := ""
		for _, run := range runs {
			status := b.status(run)
			require.Contains(t, []txn.Phase{txn.Completed, txn.Compensated}, status.Phase, status.Problem)
			causes += status.Cause
		}
		require.Contains(t, causes, "Results are missing from the data")
	})
}

func TestACompensationWaitsADayForAChildSagaThatIsGone(t *testing.T) {
	child := txn.Saga("child", okStep)
	other := txn.Saga("other", okStep)
	parentOf := func(child txn.SagaOf[Trip]) txn.SagaOf[Trip] {
		return txn.Saga("parent", seatStep, brood(child, 2, 2).Named("step"))
	}
	parent := parentOf(child)
	unrelated := txn.Saga("unrelated", okStep)

	for name, next := range map[string]sagas{
		"the saga is dropped":    {parent, unrelated, other},
		"the step names another": {parentOf(other), child, other},
	} {
		t.Run(name, func(t *testing.T) {
			with(t, 1, sagas{parent, child, other}, func(t *testing.T, b *bench) {
				run := b.start(parent, "p", Trip{})
				require.Equal(t, 2, b.status(run).Children)
				b.upgrade(0, next...)

				require.NoError(t, run.Cancel(t.Context()))
				b.Advance(23 * time.Hour)
				require.True(t, b.status(run).Stuck)
				require.Equal(t, []string{"seat"}, b.notes("p"))

				b.Advance(2 * time.Hour)
				b.fails(run, "step", txn.ErrCancelled, "seat", "unseat")
				require.Contains(t, b.status(run).Cause, "Results are missing from the data, of children 0 (")
			})
		})
	}
}

func TestFunctionsThatAreSlowerThanACallStillGetTheirTimeout(t *testing.T) {
	child := txn.Saga("child", payStep)
	slow := func(t *Trip, i int, _ Trip, _ error) {
		time.Sleep(15 * time.Second)
		t.Made = append(t.Made, fmt.Sprint(i))
	}
	parent := txn.Saga("parent", txn.Children(child, 1, childrenOfSize(2, 0), slow).Timeout(time.Hour))

	with(t, 1, sagas{parent, child}, func(t *testing.T, b *bench) { b.completes(b.start(parent, "p", Trip{}), "0", "1") })
}
