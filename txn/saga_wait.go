package txn

import (
	"slices"
	"time"
)

// This file computes when a run's sleeps and timeouts end. The record stores when each wait began (Waits) as well as when it ends
// (Due for a sleep, Until for a signal, Deadline for the saga's Timeout). So a build with another After or Timeout can recompute
// the end times, and the time that the run has already waited still counts. saga_drive.go calls applyOptions whenever
// a run wakes. Like the other methods of the record, these do not read the clock.

// sagaWait records since when a run has waited at one step. The options of the current build determine how much of the wait
// remains.
type sagaWait struct {
	Step    string    `pb:"1"` // the step's name
	Reached time.Time `pb:"2"` // when the run reached the step. After counts from here
	At      time.Time `pb:"3"` // what the step's At has returned
	Began   time.Time `pb:"4"` // the end of the sleep, once that is over. The Timeout of an Await counts from here
}

// findWait returns the entry of Waits for the step of that name, or nil.
func (r *sagaRecord) findWait(name string) *sagaWait {
	if i := slices.IndexFunc(r.Waits, func(w sagaWait) bool { return w.Step == name }); i >= 0 {
		return &r.Waits[i]
	}
	return nil
}

// sleepEnd returns when the sleep before a step ends. It is zero if there is no sleep, or if the sleep is over.
func (w *sagaWait) sleepEnd(s *sagaStep) time.Time {
	switch {
	case w == nil || !w.Began.IsZero():
		return time.Time{}
	case w.Reached.IsZero():
		return w.At
	}

	return laterTime(w.Reached.Add(s.after), w.At)
}

// signalDeadline returns when the wait for a step's signal ends, or the zero time if it has no end. After a pivot has succeeded
// (Past), only a step that handles its own failure times out.
func (r *sagaRecord) signalDeadline(s *sagaStep) time.Time {
	if w := r.findWait(s.name); w != nil && s.typ == awaitStep && s.timeout > 0 && (!r.Past || s.catchesFailure()) {
		return w.Began.Add(s.timeout)
	}
	return time.Time{}
}

// recordWait adds an entry for the run's step to Waits, unless there is one. A run stored by release 0.3 has no entry, nor has a
// step without a sleep or a signal. The entry is derived from Due and Until. Its Reached stays zero, which means that its At is
// the end of the whole sleep, including the step's After. s is the run's step, or nil if this build lacks it.
func (r *sagaRecord) recordWait(s *sagaStep, now time.Time) {
	if r.findWait(stepNameOf(r.Step)) != nil {
		return
	}

	w := sagaWait{Step: stepNameOf(r.Step), At: r.Due}
	if r.Begun {
		w.Began = now
	}
	if s != nil && !r.Until.IsZero() {
		w.Began = r.Until.Add(-s.timeout)
	}

	r.Waits = append(r.Waits, w)
}

// applyOptions sets Keep, Due, Deadline and Until to what the options of this build call for, and reports whether any has
// changed. s is the run's step, or nil if the run has none in this build.
func (r *sagaRecord) applyOptions(p *sagaProgram, s *sagaStep) (changed bool) {
	set := func(t *time.Time, value time.Time) {
		if !t.Equal(value) {
			*t = value
			changed = true
		}
	}

	if r.Keep < p.keep { // never shortened: during a rolling upgrade, an older build would otherwise delete runs whose ids a newer build must keep
		r.Keep = p.keep
		changed = true
	}

	if !r.isUnfinished() {
		set(&r.Due, r.Ended.Add(r.Keep))
	}

	if r.Phase != Running {
		return changed
	}

	switch {
	case r.Version != p.current.version: // the run keeps its Deadline, because the saga's Timeout was chosen for the current steps
	case p.timeout == 0 || r.reachedPivot():
		set(&r.Deadline, time.Time{})
	default:
		set(&r.Deadline, r.Started.Add(p.timeout))
	}

	if s == nil || r.findWait(s.name) == nil {
		return changed
	}

	if r.Begun {
		set(&r.Until, r.signalDeadline(s))
	} else {
		set(&r.Due, r.findWait(s.name).sleepEnd(s))
	}

	return changed
}
