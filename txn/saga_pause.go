package txn

import (
	"fmt"
	"time"
)

// This file contains the transitions for a step that neither succeeds nor fails the run: the run continues at a time that the
// step has asked for ([Later]), through the step's fallback ([StepOf.Else]), or after a repair. Like the other methods of the
// record, these do not read the clock.

// postpone records that the step, or its compensation, has returned Later with the given data.
func (r *sagaRecord) postpone(s *sagaStep, data []byte, until, now time.Time) {
	if r.Phase == Running {
		r.recordEffect(s)
	}

	// Tries and Spent count the failed attempts, and Again is the time of the next attempt.
	r.Change++
	r.Data = data
	r.Tries = 0
	r.Spent = 0
	r.Error = ""
	r.Again = laterTime(until, now.Add(time.Millisecond)) // The turn must end, or a step that always returns Later would keep it.
}

// catchFailure handles the failure of a step that has Else or PauseOnFailure. The run also pauses if it cannot continue through
// the Else.
func (r *sagaRecord) catchFailure(p *sagaDefinition, s *sagaStep, cause error, now time.Time) {
	// Firm means that a pivot may have taken effect, and Past that one has succeeded.
	wasPivot := r.Firm && !r.Past // the step was a pivot when it began, regardless of what this build declares
	if s.fallback != nil && !wasPivot && p.version == r.Version {
		next := cloneSagaRecord(*r)
		err := next.fallBack(p, s, cause, now)
		if err == nil {
			*r = next
			return
		}

		cause = fmt.Errorf("applying the Else of %s: %w", s.name, err)
	}

	r.Change++
	r.Tries++
	r.Paused, r.Error, r.Again = true, truncatedError(cause), time.Time{}
}

// fallBack calls the step's Else function, and continues with the next step.
func (r *sagaRecord) fallBack(p *sagaDefinition, s *sagaStep, cause error, now time.Time) (err error) {
	r.Data, err = s.fallback(r.Data, cause)
	if err != nil {
		return err
	}
	if err := r.passStep(s); err != nil {
		return err
	}

	return r.goToNextStep(p, now)
}

// timeOut handles a run whose saga Timeout or wait for a signal has expired. s is the run's step, or nil if p lacks it.
func (r *sagaRecord) timeOut(p *sagaDefinition, s *sagaStep, now time.Time) {
	switch {
	case !r.isPastDeadline(now) && s != nil && s.catchesFailure():
		r.catchFailure(p, s, ErrTimeout, now)
	case r.Past: // After a pivot the run cannot fail. The wait has a deadline only because another build gave the step an Else.
		r.Until = time.Time{} // the end of the wait for the signal
	default:
		r.fail(timedOut, ErrTimeout.Error(), now)
	}
}

// resume ends all waits except those for a time or a signal. The run then determines again what it has to wait for.
func (r *sagaRecord) resume(now time.Time) {
	r.Again = time.Time{}
	r.Queued = ""
	r.Children.Check = len(r.Children.Running) > 0 // poll the children, because one may be lost
	r.Children.Waiting = false

	if !r.Paused {
		return
	}

	r.Change++
	r.Paused = false
	r.Tries = 0
	r.Spent = 0
	r.Error = ""

	if w := r.findWait(stepNameOf(r.Step)); w != nil && r.awaitsSignal() { // The Timeout begins again: see applyOptions.
		w.Began = now
		r.Until = time.Time{}
	}
}
