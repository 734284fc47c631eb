package txn

import (
	"fmt"
	"time"
)

// This file has the transitions of a run whose step neither succeeds nor fails the run: it goes on later, by its Else, or after
// a repair. Like the other methods of the record, these read no clock.

// postpone records that the step, or its compensation, has returned Later and left data.
func (r *sagaRecord) postpone(s *sagaStep, data []byte, until, now time.Time) {
	if r.Phase == Running {
		r.noteEffect(s)
	}

	r.Change++
	r.Data = data
	r.Tries = 0
	r.Spent = 0
	r.Error = ""
	r.Again = later(until, now.Add(time.Millisecond)) // The turn must end, or a step that always returns Later would keep it.
}

// catch handles the failure of a step that has an Else or pauses. A run pauses also if it cannot go on by the Else.
func (r *sagaRecord) catch(p *sagaPlan, s *sagaStep, cause error, now time.Time) {
	wasPivot := r.Firm && !r.Past // when it began, whatever this build says
	if s.otherwise != nil && !wasPivot && p.version == r.Version {
		next := cloneSagaRecord(*r)
		err := next.fallBack(p, s, cause, now)
		if err == nil {
			*r = next
			return
		}

		cause = fmt.Errorf("going on by the Else of %s: %w", s.name, err)
	}

	r.Change++
	r.Tries++
	r.Paused, r.Error, r.Again = true, briefly(cause), time.Time{}
}

func (r *sagaRecord) fallBack(p *sagaPlan, s *sagaStep, cause error, now time.Time) (err error) {
	r.Data, err = s.otherwise(r.Data, cause)
	if err != nil {
		return err
	}
	if err := r.pass(s); err != nil {
		return err
	}

	return r.goToNextStep(p, now)
}

// timeOut handles a run that is overdue. s is its step, or nil if p lacks it.
func (r *sagaRecord) timeOut(p *sagaPlan, s *sagaStep, now time.Time) {
	switch {
	case !r.isPastDeadline(now) && s != nil && s.catches():
		r.catch(p, s, ErrTimeout, now)
	case r.Past: // Only the Else of another build has given the wait an end.
		r.Until = time.Time{}
	default:
		r.fail(timedOut, ErrTimeout.Error(), now)
	}
}

// resume ends all waits but those for a time or a signal. The run then finds out anew what it has to wait for.
func (r *sagaRecord) resume(now time.Time) {
	r.Again = time.Time{}
	r.Queued = ""
	r.Children.Check = len(r.Children.Running) > 0
	r.Children.Waiting = false

	if !r.Paused {
		return
	}

	r.Change++
	r.Paused = false
	r.Tries = 0
	r.Spent = 0
	r.Error = ""

	if w := r.wait(nameOf(r.Step)); w != nil && r.awaits() { // The Timeout begins again: see applyOptions.
		w.Began = now
		r.Until = time.Time{}
	}
}
