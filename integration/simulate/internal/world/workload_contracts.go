package world

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/workflows"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/workflows/second"
	"github.com/martinelli-go/martinelli/txn"
)

// workflowKinds returns one of the two builds of the workflows at random, so that silos of both run side by side.
func workflowKinds(w *world) []grains.Kind {
	kinds := workflows.Grains(&service{w})
	if oneIn(2) {
		return kinds
	}

	changed := second.Shared()[0]
	kinds = slices.DeleteFunc(kinds, func(k grains.Kind) bool { return k.Name() == changed.Name() })

	return append(kinds, changed)
}

// startContracts runs nested loops. A run moves to a new version when its grain comes to a silo of the second build.
func startContracts(w *world) workload {
	var runs list[workflow]

	w.repeat(1, 3*time.Second, func() {
		r := &workflowRun[workflows.Contract]{w: w, saga: workflows.RunContract, start: w.begin("start-contract")}
		r.judge = func(c workflows.Contract, end runEnd) error {
			if c.Moved {
				w.count("a run has moved to a new version")
			}
			return checkContract(c, end)
		}

		runs.add(r.check)
		r.launch(workflows.Contract{ID: r.start.id, Years: 1 + rand.IntN(2), Months: 1 + rand.IntN(3)})
	})

	return workload{check: func() { w.awaitWorkflows("versions", runs.all()) }, checkRestored: checkOfAll(&runs)}
}

// checkContract demands that a completed run has made each round of both loops once, and a cancelled one the first of them.
func checkContract(c workflows.Contract, end runEnd) error {
	var whole []workflows.Entry
	for year := 1; year <= c.Years; year++ {
		whole = append(whole, workflows.Entry{What: workflows.YearOpened, Number: year})
		for month := 1; month <= c.Months; month++ {
			whole = append(whole, workflows.Entry{What: workflows.MonthBilled, Number: month})
		}
		whole = append(whole, workflows.Entry{What: workflows.YearClosed, Number: year})
	}

	if !end.completed {
		whole = whole[:min(len(whole), len(end.log))]
	}
	if !slices.Equal(whole, end.log) {
		return errors.New("the run has not made each round of its loops once")
	}

	return nil
}

// startOffers starts runs whose first step lasts until the saga's deadline.
func startOffers(w *world) workload {
	var runs list[workflow]

	w.repeat(1, 6*time.Second, func() {
		r := &workflowRun[workflows.Offer]{w: w, saga: workflows.AcceptOffer, start: w.begin("start-offer"), mayFail: txn.ErrTimeout, judge: checkOffer}
		runs.add(r.check)
		r.launch(workflows.Offer{Passes: oneIn(2)})
	})

	return workload{check: func() { w.awaitWorkflows("deadlines-of-runs", runs.all()) }, checkRestored: checkOfAll(&runs)}
}

func checkOffer(o workflows.Offer, end runEnd) error {
	if end.completed || o.FellBack || o.Paid {
		return errors.New("the run has gone on after its deadline")
	}

	return nil
}

// checkOfAll returns a check of all runs that the list has by then.
func checkOfAll(runs *list[workflow]) stateCheck {
	return func(ctx context.Context, c grains.Caller, readAt int64) error {
		_, err := checkWorkflows(ctx, c, readAt, runs.all())
		return err
	}
}
