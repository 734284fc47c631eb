package world

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// workload has the checks of a workload that was started. It may also check each read as it returns.
type workload struct {
	// check runs when the cluster has recovered.
	check func()
	// checkRestored reads a cluster that was restored from a backup. It may be nil.
	checkRestored stateCheck
}

// stateCheck reads all that a workload has written. Writes that were acknowledged before the tick readAt must be there.
type stateCheck func(ctx context.Context, c grains.Caller, readAt int64) error

// workloads starts the workload of each name in plan.Workloads.
var workloads = map[string]func(*world) workload{
	"transactions": startTransactions,
	"sets":         startSets,
	"maps":         startMaps,
	"records":      startRecords,
	"updates":      startUpdates,
	"own-writes":   startOwnWrites,
	"texts":        startTexts,
	"counters":     startCounters,
	"inflation":    startInflation,
	"stock":        startStock,
	"deletions":    startDeletions,
	"activations":  startActivations,
	"states":       startStates,
	"journals":     startJournals,
	"expiry":       startExpiry,
	"sagas":        startSagas,
	"workflows":    startWorkflows,
	"background":   startBackground,
	"scheduling":   startScheduling,
	"ticks":        startTicks,
	"payments":     startPayments,
	"triggers":     startTriggers,
	"causes":       startCauses,
	"messages":     startMessages,
	"ordered":      startOrdered,
	"devices":      startDevices,
	"holds":        startHolds,
	"files":        startFiles,
	"erasure":      startErasure,
	"accounts":     startAccounts,
	"regions":      startRegions,
	"write-once":   startWriteOnce,
}

func (w *world) startWorkloads() (running []workload) {
	for _, name := range w.plan.Chosen(plan.Workloads) {
		running = append(running, workloads[name](w))
	}

	if w.plan.On("upgrade") {
		running = append(running, startMigrations(w))
	}

	return running
}

// combined returns a workload with the checks of all parts, in their order.
func combined(parts ...workload) workload {
	return workload{
		check: func() {
			for _, part := range parts {
				part.check()
			}
		},
		checkRestored: func(ctx context.Context, c grains.Caller, readAt int64) (err error) {
			for _, part := range parts {
				if part.checkRestored != nil && err == nil {
					err = part.checkRestored(ctx, c, readAt)
				}
			}

			return err
		},
	}
}

// repeat starts some callers, which each call step after random pauses until the faults end.
func (w *world) repeat(callers int, longestPause time.Duration, step func()) {
	for range callers {
		w.work.Go(func() {
			for w.hold(upTo(w.stretched(longestPause))) {
				step()
			}
		})
	}
}

// everywhere waits until a request succeeds at the client and at all silos of the main site.
func (w *world) everywhere(checker string, r request) {
	w.eventually(checker, func(ctx context.Context) error { return w.main.atEachPlace(ctx, r) })
}

// checkedBy returns a workload with one check for both the recovered and the restored cluster.
func (w *world) checkedBy(checker string, check stateCheck) workload {
	return workload{checkRestored: check, check: func() {
		w.everywhere(checker, func(ctx context.Context, c grains.Caller) error { return check(ctx, c, never) })
	}}
}

// keys returns the keys over which a workload spreads its operations.
func (w *world) keys() []string {
	keys := make([]string, w.plan.Value("keys"))
	for i := range keys {
		keys[i] = fmt.Sprint("k", i)
	}
	return keys
}

// writesByKey returns an empty list for each key.
func (w *world) writesByKey() map[string]*list[*operation] {
	writes := map[string]*list[*operation]{}
	for _, key := range w.keys() {
		writes[key] = &list[*operation]{}
	}
	return writes
}
