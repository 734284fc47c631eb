package txn

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file handles the failures of a step of Children, and has its compensation: cancel the children, and wait for them. Whatever
// has failed the step must not stop its compensation, or the earlier steps would never be compensated. So the compensation never
// calls the function next, drops a result that the function ended cannot take, and gives up on a child saga that is gone.

const (
	// errOtherChildSaga says that a new build has changed the saga of a step that has children.
	errOtherChildSaga = sagaError("restore it")

	// maxBatchHalvings makes childBatchBytes as small as childOverhead, so that a transaction takes one child.
	maxBatchHalvings = 7

	// droppedResults precedes the numbers of the children in the Why of a run.
	droppedResults = ". Results are missing from the data, of children "
	// maxWhyWithDropped bounds that Why, in bytes.
	maxWhyWithDropped = 1500
)

// isChildSagaMissing reports whether an error says that the silos or the step no longer have the saga of the children.
func isChildSagaMissing(err error) bool {
	return errors.Is(err, wire.ErrNoSuchKind) || errors.Is(err, errOtherChildSaga)
}

// withTimeoutAfter returns a copy of the step for its compensation, whose timeout doubles with each failed try. The run may have
// failed because the function ended takes longer than the step's Timeout.
func (s sagaStep) withTimeoutAfter(tries int) *sagaStep {
	s.timeout = backoff.Doubled(s.timeout, tries, max(s.timeout, time.Hour))
	return &s
}

// childrenFailed is failed for a step of Children. It first tries the ways around the error.
func (d *sagaDriver) childrenFailed(ctx context.Context, plan *sagaPlan, s *sagaStep, cause error, counts bool) error {
	compensating := d.seen.Phase == Compensating
	tooLarge := errors.Is(cause, wire.ErrTooLarge) // as with a Config.MaxMessage below the default

	switch {
	case tooLarge && d.batchHalvings < maxBatchHalvings:
		d.batchHalvings++
		return nil
	case tooLarge && compensating && d.dropsAt != d.seen.Change:
		d.dropsAt = d.seen.Change
		return nil
	case compensating && isChildSagaMissing(cause):
		return d.childSagaMissing(ctx, plan, s, cause)
	}

	return d.failed(ctx, plan, s, cause, counts)
}

// childSagaMissing notes a failed try of the compensation. After parentCheck the cause is no mere deployment or outage, and the run
// goes on without its children.
func (d *sagaDriver) childSagaMissing(ctx context.Context, plan *sagaPlan, s *sagaStep, cause error) error {
	since := d.seen.Children.Missing
	switch {
	case since.IsZero():
		return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
			r.Children.Missing = now
			return nil
		})
	case time.Since(since) < parentCheck:
		return d.failed(ctx, plan, s, cause, false)
	}

	return d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
		for _, number := range r.Children.Running {
			r.noteDroppedResult(number, cause)
		}
		return r.endChildren(plan, s, now)
	})
}

// cancelChildren cancels all children that are running. One that has passed its pivot goes on.
func (d *sagaDriver) cancelChildren(ctx context.Context, plan *sagaPlan, s *sagaStep) error {
	children := d.runningChildren()
	_, errs, ok := callOutsideTurn(ctx, children, opCancel, sagaRequest{})
	if !ok {
		return errLeaving
	}
	for _, err := range errs {
		if err != nil && !errors.Is(err, ErrTooLate) && !errors.Is(err, ErrNoRun) {
			return d.childrenFailed(ctx, plan, s, fmt.Errorf("cancelling a child: %w", err), false)
		}
	}

	return d.change(ctx, nil, func(r *sagaRecord, _ time.Time) error {
		for i, number := range d.seen.Children.Running {
			if errors.Is(errs[i], ErrNoRun) { // It is lost, and will never report.
				r.childEnded(d.GrainID().Key(), children[i].id, number)
			}
		}

		r.Change++
		r.Children.Cancelled = true
		return nil
	})
}

// applyResultOrDrop gives a result to the function ended of a run that compensates. If that fails, the data stay as they are. It
// returns an error if this build cannot decode the data: another build has written them, and can take the result.
func (d *sagaDriver) applyResultOrDrop(s *sagaStep, program *sagaProgram, r *sagaRecord, result childResult) error {
	if d.dropsAt == r.Change {
		r.noteDroppedResult(result.number, wire.ErrTooLarge)
		return nil
	}

	changed, err := withData(d.program.data, r.Data, func(data any) error {
		return s.children.ended(data, int(result.number), program.codec, result.data, result.failure)
	})
	switch {
	case errors.Is(err, wire.ErrDecode) || errors.Is(err, wire.ErrIncompatible):
		return err
	case err != nil:
		r.noteDroppedResult(result.number, err)
	default:
		r.Data = changed
	}

	return nil
}

// noteDroppedResult adds the number of a child to the cause that Status shows. Only the first gets its error.
func (r *sagaRecord) noteDroppedResult(number uint64, cause error) {
	switch {
	case !strings.Contains(r.Why, droppedResults):
		r.Why += fmt.Sprintf("%s%d (%s)", droppedResults, number, briefly(cause))
	case len(r.Why) < maxWhyWithDropped:
		r.Why += fmt.Sprintf(", %d", number)
	case !strings.HasSuffix(r.Why, " and more"):
		r.Why += " and more"
	}
}
