package txn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements how a finished child reports to its parent. The parent serves the pending reports as a batch
// (saga_batch.go), in one of two ways.
//
// Usually one transaction collects the results of these children and starts the next ones, while the children wait for the reply.
// This fast path is an optimization: its errors are ignored, and do not count as failed attempts. Otherwise the parent only records
// that the children have finished, and wakes its driver (the reminder method that executes its steps), which collects them. This
// slow path handles failures, compensations, new versions, and silos of release 0.5.

// collectTimeout bounds the transaction that collects children during their report. It leaves time to fall back to only recording
// the reports.
const collectTimeout = internalCallTimeout / 2

// errNotCollected means that the reports must be left to the driver.
const errNotCollected = sagaError("the children cannot be collected during their report")

// reportToParent notifies the parent that the run has finished. If the parent no longer waits for it, the run is detached, and is
// deleted after its retention period (Keep), like a run without a parent.
func (d *sagaDriver) reportToParent(ctx context.Context) error {
	parent := d.lastRecord.Parent
	targets := []runRef{{d.sagaGrain, parent.Saga, parent.Run}}
	// Collecting calls the parent's callbacks next and ended, which may be too slow for the timeout of a call. So a report that
	// is repeated does not ask to be collected.
	report := sagaRequest{Name: d.GrainID().Key(), Parent: parent, Collect: !d.isRetry}

	d.isReporting = true
	replies, errs, ok := callOutsideTurn(ctx, targets, opChildEnded, report)
	d.isReporting = false
	if !ok {
		return errLeaving
	}

	// If no silo hosts the parent's saga after parentCheckInterval, it counts as removed: no deployment takes that long.
	isParentSagaRemoved := errors.Is(errs[0], wire.ErrNoSuchKind) && time.Since(d.lastRecord.Ended) > parentCheckInterval
	if errs[0] != nil && !isParentSagaRemoved {
		return fmt.Errorf("notifying the parent that the run has finished: %w", errs[0])
	}
	if replies[0].Collected { // serveCollect has stored the record, and has set the next reminder.
		d.idle = true
		return nil
	}

	return d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error {
		r.Again = now.Add(parentCheckInterval) // when the report is repeated
		if !replies[0].Waits {                 // the parent no longer waits for this child
			r.detachFromParent()
		}
		return nil
	})
}

// detachFromParent lets a finished child be deleted when its retention period is over.
func (r *sagaRecord) detachFromParent() {
	r.Change++
	r.Parent = sagaParent{}
	r.Again = time.Time{}
}

// serveReports is the parent's side of reportToParent.
func (g *sagaGrain) serveReports(ctx context.Context, reports []*batchedCall) ([]sagaReply, error) {
	if !slices.ContainsFunc(reports, func(report *batchedCall) bool { return !report.request.Collect }) {
		if replies, err := g.collectReported(ctx, reports); err == nil {
			return replies, nil
		}
	}

	faults.Probe("sagas/reports-left-to-driver")
	return AtomicValue(ctx, g, func(ctx context.Context) ([]sagaReply, error) {
		r, err := g.run.Read(ctx)
		if err != nil {
			return nil, err
		}

		replies, isAwaited := r.recordReports(g.GrainID().Key(), reports)
		if !isAwaited {
			return replies, nil
		}

		return replies, g.storeAndWake(ctx, r, time.Now())
	})
}

// recordReports records that children have finished, and returns the reply for each. isAwaited reports whether the run waits for
// any of them.
func (r *sagaRecord) recordReports(id string, reports []*batchedCall) (replies []sagaReply, isAwaited bool) {
	replies = make([]sagaReply, len(reports))
	for i, report := range reports {
		replies[i].Waits = r.markChildEnded(id, report.request.Name, report.request.Parent.Number)
		isAwaited = isAwaited || replies[i].Waits
	}

	return replies, isAwaited
}

// collectReported records the reports and executes the next part of the step, in one transaction.
func (g *sagaGrain) collectReported(ctx context.Context, reports []*batchedCall) ([]sagaReply, error) {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()

	return AtomicValue(ctx, g, func(ctx context.Context) ([]sagaReply, error) {
		r, err := g.run.Read(ctx)
		if err != nil {
			return nil, err
		}

		replies, isAwaited := r.recordReports(g.GrainID().Key(), reports)
		if !isAwaited {
			return replies, nil
		}
		if err := g.advanceChildrenWithoutDriver(ctx, &r); err != nil {
			return nil, err
		}

		for i, report := range reports {
			replies[i].Collected = replies[i].Waits && !slices.Contains(r.Children.Running, report.request.Parent.Number)
		}

		// A run that keeps waiting retains its existing reminder, if any.
		if r.Children.Waiting {
			return replies, g.store(ctx, r)
		}

		return replies, g.storeAndWake(ctx, r, time.Now())
	})
}

// advanceChildrenWithoutDriver changes r as the driver's next transaction would, provided that the driver would call
// advanceChildren.
func (g *sagaGrain) advanceChildrenWithoutDriver(ctx context.Context, r *sagaRecord) error {
	now := time.Now()
	if r.Phase != Running || r.Tries > 0 || r.Children.Check || r.isOverdue(now) {
		return errNotCollected
	}

	def, err := g.program.definitionFor(r)
	if err != nil || def.version != r.Version {
		return errNotCollected
	}
	s := def.stepByLabel(r.Step)
	if s.childSaga != r.Children.Saga || r.applyOptions(g.program, s) {
		return errNotCollected
	}

	d := sagaDriver{sagaGrain: g, lastRecord: *r}
	attemptCtx, cancel := context.WithTimeout(d.attemptContext(ctx, s), s.timeout)
	defer cancel()

	if err := d.advanceChildren(attemptCtx, s, r); err != nil {
		return err
	}
	if time.Since(now) >= s.timeout {
		return errNotCollected
	}

	return r.finishBatch(def, s, time.Now())
}

// serveCollect is the child's side of collectChildren. The reply has no phase if the run is lost.
func (g *sagaGrain) serveCollect(ctx context.Context) (sagaReply, error) {
	r, err := g.run.Read(ctx)
	if err != nil || r.Phase == 0 || r.isUnfinished() {
		return sagaReply{Run: sagaRecord{Phase: r.Phase}}, err
	}

	r.detachFromParent()
	if err := g.storeAndWake(ctx, r, r.Due); err != nil { // Due is when the finished run is deleted
		return sagaReply{}, err
	}
	g.deactivateIfUnused() // The parent's transaction does not call this grain again.

	return g.reply(r, true)
}
