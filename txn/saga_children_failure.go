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

// This file handles the failures of a Children step, and implements its compensation: cancel the children, and wait for them. The
// cause of the step's failure must not also stop its compensation, or the earlier steps would never be compensated. So the
// compensation never calls the callback named next (see Children), drops a result that the callback named ended cannot accept,
// and gives up on a child saga that no longer exists.

const (
	// errOtherChildSaga means that this build's step names another child saga than the one whose runs the step has already
	// started.
	errOtherChildSaga = sagaError("restore it")

	// maxBatchHalvings is how often the byte limit of a transaction's children may be halved. That makes maxChildBatchBytes as
	// small as childOverhead, so that a transaction takes one child.
	maxBatchHalvings = 7

	// droppedResultsPrefix precedes the numbers of the children whose results were dropped, in the run's failure message
	// (sagaRecord.Why).
	droppedResultsPrefix = ". Results are missing from the data, of children "
	// maxWhyWithDropped limits the length of a failure message that lists dropped results, in bytes.
	maxWhyWithDropped = 1500
)

// isChildSagaMissing reports whether an error means that the silos or the step no longer have the saga of the children.
func isChildSagaMissing(err error) bool {
	return errors.Is(err, wire.ErrNoSuchKind) || errors.Is(err, errOtherChildSaga)
}

// withDoubledTimeout returns a copy of the step for its compensation, whose timeout doubles with each failed attempt. The run may
// have failed because the ended callback takes longer than the step's Timeout.
func (s sagaStep) withDoubledTimeout(attempts int) *sagaStep {
	s.timeout = backoff.Doubled(s.timeout, attempts, max(s.timeout, time.Hour))
	return &s
}

// handleChildrenFailure is recordFailure for a Children step. It first tries to work around the error.
func (d *sagaDriver) handleChildrenFailure(ctx context.Context, def *sagaDefinition, s *sagaStep, cause error, countsTowardsLimit bool) error {
	compensating := d.lastRecord.Phase == Compensating
	tooLarge := errors.Is(cause, wire.ErrTooLarge) // for example, if Config.MaxMessage is below the default

	switch {
	case tooLarge && d.batchHalvings < maxBatchHalvings:
		d.batchHalvings++
		return nil
	// Even one result is too large, so applyResultOrDrop will drop it. Change, the record's change counter, identifies this attempt.
	case tooLarge && compensating && d.dropResultAtChange != d.lastRecord.Change:
		d.dropResultAtChange = d.lastRecord.Change
		return nil
	case compensating && isChildSagaMissing(cause):
		return d.handleMissingChildSaga(ctx, def, s, cause)
	}

	return d.recordFailure(ctx, def, s, cause, countsTowardsLimit)
}

// handleMissingChildSaga records a failed attempt of the compensation. After parentCheckInterval, the cause is assumed to be
// permanent rather than a deployment or an outage, and the run continues without its children.
func (d *sagaDriver) handleMissingChildSaga(ctx context.Context, def *sagaDefinition, s *sagaStep, cause error) error {
	since := d.lastRecord.Children.Missing
	switch {
	case since.IsZero():
		return d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error {
			r.Children.Missing = now
			return nil
		})
	case time.Since(since) < parentCheckInterval:
		return d.recordFailure(ctx, def, s, cause, false)
	}

	return d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error {
		for _, number := range r.Children.Running {
			r.recordDroppedResult(number, cause)
		}
		return r.endChildren(def, s, now)
	})
}

// cancelChildren cancels all children that are running. A child that has passed its pivot continues.
func (d *sagaDriver) cancelChildren(ctx context.Context, def *sagaDefinition, s *sagaStep) error {
	children := d.runningChildren()
	_, errs, ok := callOutsideTurn(ctx, children, opCancel, sagaRequest{})
	if !ok {
		return errLeaving
	}
	for _, err := range errs {
		if err != nil && !errors.Is(err, ErrTooLate) && !errors.Is(err, ErrNoRun) {
			return d.handleChildrenFailure(ctx, def, s, fmt.Errorf("cancelling a child: %w", err), false)
		}
	}

	return d.updateRecord(ctx, nil, func(r *sagaRecord, _ time.Time) error {
		for i, number := range d.lastRecord.Children.Running {
			if errors.Is(errs[i], ErrNoRun) { // The child is lost, and will never report.
				r.markChildEnded(d.GrainID().Key(), children[i].id, number)
			}
		}

		r.Change++
		r.Children.Cancelled = true
		return nil
	})
}

// applyResultOrDrop passes a result to the ended callback of a compensating run. If the callback fails, the result is dropped and
// the data stays unchanged. It returns an error if this build cannot decode the data, because another build has written the data
// and can apply the result.
func (d *sagaDriver) applyResultOrDrop(s *sagaStep, program *sagaProgram, r *sagaRecord, result childResult) error {
	if d.dropResultAtChange == r.Change {
		r.recordDroppedResult(result.number, wire.ErrTooLarge)
		return nil
	}

	changed, err := withData(d.program.data, r.Data, func(data any) error {
		return s.children.ended(data, int(result.number), program.codec, result.data, result.failure)
	})
	switch {
	case errors.Is(err, wire.ErrDecode) || errors.Is(err, wire.ErrIncompatible):
		return err
	case err != nil:
		r.recordDroppedResult(result.number, err)
	default:
		r.Data = changed
	}

	return nil
}

// recordDroppedResult adds the number of a child to the cause that Status shows. Only the first child is listed with its error.
func (r *sagaRecord) recordDroppedResult(number uint64, cause error) {
	switch {
	case !strings.Contains(r.Why, droppedResultsPrefix):
		r.Why += fmt.Sprintf("%s%d (%s)", droppedResultsPrefix, number, truncatedError(cause))
	case len(r.Why) < maxWhyWithDropped:
		r.Why += fmt.Sprintf(", %d", number)
	case !strings.HasSuffix(r.Why, " and more"):
		r.Why += " and more"
	}
}
