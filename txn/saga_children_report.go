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

// This file is how a child that has finished reports to its parent. The parent serves the reports that wait for it together
// (saga_batch.go), in one of two ways.
//
// Usually one transaction collects these children and starts the next ones, while the children wait for the reply. That is an
// optimization: its errors are ignored, and count as no try. Otherwise the parent only notes that the children have finished, and
// wakes its driver, which collects them. That way serves failures, compensations, new versions, and silos of release 0.5.

// collectTimeout bounds the transaction that collects children during their report. It leaves time to note them instead.
const collectTimeout = peerTimeout / 2

// errNotCollected says that the reports must be left to the driver.
const errNotCollected = sagaError("the children cannot be collected during their report")

// tellParent tells the parent of a finished run. If the parent no longer waits, the run is kept like any other.
func (d *sagaDriver) tellParent(ctx context.Context) error {
	parent := d.seen.Parent
	to := []runRef{{d.sagaGrain, parent.Saga, parent.Run}}
	// The parent's functions may be too slow for a call. So a report that is repeated does not ask to be collected.
	report := sagaRequest{Name: d.GrainID().Key(), Parent: parent, Collect: !d.isRetry}

	d.reporting = true
	replies, errs, ok := callOutsideTurn(ctx, to, opChildEnded, report)
	d.reporting = false
	if !ok {
		return errLeaving
	}

	isDropped := errors.Is(errs[0], wire.ErrNoSuchKind) && time.Since(d.seen.Ended) > parentCheck // It is no mere deployment.
	if errs[0] != nil && !isDropped {
		return fmt.Errorf("telling the parent that the run has finished: %w", errs[0])
	}
	if replies[0].Collected { // serveCollect has stored the record, and has set the next reminder.
		d.idle = true
		return nil
	}

	return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
		r.Again = now.Add(parentCheck)
		if !replies[0].Waits {
			r.leaveParent()
		}
		return nil
	})
}

// leaveParent lets a finished child be deleted when its Keep is over.
func (r *sagaRecord) leaveParent() {
	r.Change++
	r.Parent = sagaParent{}
	r.Again = time.Time{}
}

// serveReports is the parent's side of tellParent.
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

		replies, waits := r.noteReports(g.GrainID().Key(), reports)
		if !waits {
			return replies, nil
		}

		return replies, g.storeAndWake(ctx, r, time.Now())
	})
}

// noteReports notes that children have finished, and returns the reply for each. waits reports whether the run waits for any of them.
func (r *sagaRecord) noteReports(id string, reports []*batchedCall) (replies []sagaReply, waits bool) {
	replies = make([]sagaReply, len(reports))
	for i, report := range reports {
		replies[i].Waits = r.childEnded(id, report.request.Name, report.request.Parent.Number)
		waits = waits || replies[i].Waits
	}

	return replies, waits
}

// collectReported notes the reports and does the next part of the step, in one transaction.
func (g *sagaGrain) collectReported(ctx context.Context, reports []*batchedCall) ([]sagaReply, error) {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()

	return AtomicValue(ctx, g, func(ctx context.Context) ([]sagaReply, error) {
		r, err := g.run.Read(ctx)
		if err != nil {
			return nil, err
		}

		replies, waits := r.noteReports(g.GrainID().Key(), reports)
		if !waits {
			return replies, nil
		}
		if err := g.tendWithoutDriver(ctx, &r); err != nil {
			return nil, err
		}

		for i, report := range reports {
			replies[i].Collected = replies[i].Waits && !slices.Contains(r.Children.Running, report.request.Parent.Number)
		}

		// A run that goes on waiting keeps the reminder that it has, if any.
		if r.Children.Waiting {
			return replies, g.store(ctx, r)
		}

		return replies, g.storeAndWake(ctx, r, time.Now())
	})
}

// tendWithoutDriver changes r as the driver's next transaction would, provided that this would call tendChildren.
func (g *sagaGrain) tendWithoutDriver(ctx context.Context, r *sagaRecord) error {
	now := time.Now()
	if r.Phase != Running || r.Tries > 0 || r.Children.Check || r.overdue(now) {
		return errNotCollected
	}

	plan, err := g.program.planOf(r)
	if err != nil || plan.version != r.Version {
		return errNotCollected
	}
	s := plan.step(r.Step)
	if s.child != r.Children.Saga || r.applyOptions(g.program, s) {
		return errNotCollected
	}

	d := sagaDriver{sagaGrain: g, seen: *r}
	try, cancel := context.WithTimeout(d.tryContext(ctx, s), s.timeout)
	defer cancel()

	if err := d.tendChildren(try, s, r); err != nil {
		return err
	}
	if time.Since(now) >= s.timeout {
		return errNotCollected
	}

	return r.finishBatch(plan, s, time.Now())
}

// serveCollect is the child's side of collectChildren. The reply has no phase if the run is lost.
func (g *sagaGrain) serveCollect(ctx context.Context) (sagaReply, error) {
	r, err := g.run.Read(ctx)
	if err != nil || r.Phase == 0 || r.unfinished() {
		return sagaReply{Run: sagaRecord{Phase: r.Phase}}, err
	}

	r.leaveParent()
	if err := g.storeAndWake(ctx, r, r.Due); err != nil {
		return sagaReply{}, err
	}
	g.leaveMemory() // The parent's block does not come back.

	return g.reply(r, true)
}
