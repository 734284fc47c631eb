package world

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/workflows"
	"github.com/martinelli-go/martinelli/txn"
)

// exportTenants are the keys of the limits of exports. Bursts go to the first.
var exportTenants = []string{"t0", "t1", "t2", "t3"}

// exportBurst is how many exports of one tenant start at once.
const exportBurst = 24

// startExports checks that no permit outlives its attempt. Each tenant has one permit, which does not expire during the
// simulation. So if one is not returned, a run of that tenant never finishes: at the latest the one that the check starts.
func startExports(w *world) workload {
	var runs list[workflow]

	w.repeat(2, time.Second, func() { startExport(w, &runs, pick(exportTenants...)) })
	if w.plan.On("bursts") {
		w.work.Go(func() { exportInBurst(w, &runs) })
	}

	return workload{
		check: func() {
			w.awaitWorkflows("permits", runs.all())
			finished := w.tick()
			w.eventually("permits", func(ctx context.Context) error { return probePermits(ctx, w, w.main.client, finished) })

			attempts := callAttempts(w.attempts.all())
			for _, tenant := range exportTenants {
				w.verify("limits", attempts.ofLimit("run-export", tenant).checkConcurrency(1))
			}
		},
		checkRestored: checkOfAll(&runs),
	}
}

func exportInBurst(w *world, runs *list[workflow]) {
	if !w.hold(upTo(5 * time.Second)) {
		return
	}

	for range exportBurst {
		w.work.Go(func() { startExport(w, runs, exportTenants[0]) })
	}
}

func startExport(w *world, runs *list[workflow], tenant string) {
	r := &workflowRun[workflows.Export]{w: w, saga: workflows.RunExport, start: w.begin("start-export of %s", tenant), judge: checkExport}
	if oneIn(3) {
		r.saga = workflows.RunTimedExport
		r.mayFail = txn.ErrTimeout
	}

	runs.add(r.check)
	r.launch(workflows.Export{Tenant: tenant})
}

// checkExport demands that a run has completed only after an attempt that succeeded.
func checkExport(_ workflows.Export, end runEnd) error {
	if !end.completed || end.isRestored() {
		return nil
	}

	return end.attempts.checkRound(0, true)
}

// probePermits returns nil once each limit has let a new attempt begin. Each call starts a run for the limits that have not.
func probePermits(ctx context.Context, w *world, c grains.Caller, since int64) error {
	sagas := map[string]txn.SagaOf[workflows.Export]{"run-export": workflows.RunExport, "run-timed-export": workflows.RunTimedExport}
	attempts := callAttempts(w.attempts.all()).where(func(a *callAttempt) bool { return a.began > since })

	var errs []error
	for _, name := range slices.Sorted(maps.Keys(sagas)) {
		for _, tenant := range exportTenants {
			if len(attempts.ofLimit(name, tenant)) > 0 {
				continue
			}

			err := sagas[name].At(c, fmt.Sprint("probe-", w.tick())).Start(ctx, workflows.Export{Tenant: tenant})
			errs = append(errs, err, fmt.Errorf("no run of %s gets a permit for the tenant %s", name, tenant))
		}
	}

	return errors.Join(errs...)
}
