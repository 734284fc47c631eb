package txn

import (
	"slices"
	"time"
)

// This file computes when a run's sleeps and timeouts end. The record keeps when each wait began (Waits) beside when it ends
// (Due, Until, Deadline). So a build with another After or Timeout can compute the ends anew, and the run keeps what it has
// waited. The driver in saga_drive.go calls applyOptions whenever a run wakes. Like the other methods of the record, these
// read no clock.

// sagaWait says since when a run has waited at one step. The options of the present build say how much of the wait remains.
type sagaWait struct {
	Step    string    `pb:"1"` // the name
	Reached time.Time `pb:"2"` // After counts from here
	At      time.Time `pb:"3"` // what the step's At has returned
	Began   time.Time `pb:"4"` // the end of the sleep, once that is over. The Timeout of an Await counts from here
}

// wait returns the entry of Waits for the step of that name, or nil.
func (r *sagaRecord) wait(name string) *sagaWait {
	if i := slices.IndexFunc(r.Waits, func(w sagaWait) bool { return w.Step == name }); i >= 0 {
		return &r.Waits[i]
	}
	return nil
}

// end returns when the sleep before a step ends. It is zero if there is no sleep, or if the sleep is over.
func (w *sagaWait) end(s *sagaStep) time.Time {
	switch {
	case w == nil || !w.Began.IsZero():
		return time.Time{}
	case w.Reached.IsZero():
		return w.At
	}

	return later(w.Reached.Add(s.after), w.At)
}

// signalDeadline returns when the wait for a step's signal ends; zero for never.
func (r *sagaRecord) signalDeadline(s *sagaStep) time.Time {
	if w := r.wait(s.name); w != nil && s.sort == awaitStep && s.timeout > 0 && (!r.Past || s.catches()) {
		return w.Began.Add(s.timeout)
	}
	return time.Time{}
}

// noteWait adds an entry for the run's step to Waits, unless there is one. A run of 811117a has none, nor has a step without
// a sleep or a signal. The entry is derived from Due and Until. Its Reached stays zero, which says that At is the end of the
// whole sleep. s is that step, or nil if this build lacks it.
func (r *sagaRecord) noteWait(s *sagaStep, now time.Time) {
	if r.wait(nameOf(r.Step)) != nil {
		return
	}

	w := sagaWait{Step: nameOf(r.Step), At: r.Due}
	if r.Begun {
		w.Began = now
	}
	if s != nil && !r.Until.IsZero() {
		w.Began = r.Until.Add(-s.timeout)
	}

	r.Waits = append(r.Waits, w)
}

// applyOptions sets Keep, Due, Deadline and Until to what the options of this build call for, and says whether any has
// changed. s is the run's step, or nil if the run has none in this build.
func (r *sagaRecord) applyOptions(p *sagaProgram, s *sagaStep) (changed bool) {
	set := func(t *time.Time, to time.Time) {
		if !t.Equal(to) {
			*t = to
			changed = true
		}
	}

	if r.Keep < p.keep { // never less: during a rollout, an older build would forget the ids of a newer one
		r.Keep = p.keep
		changed = true
	}

	if !r.unfinished() {
		set(&r.Due, r.Ended.Add(r.Keep))
	}

	if r.Phase != Running {
		return changed
	}

	switch {
	case r.Version != p.present.version: // it keeps its Deadline: the saga's Timeout was chosen for the present steps
	case p.timeout == 0 || r.reachedPivot():
		set(&r.Deadline, time.Time{})
	default:
		set(&r.Deadline, r.Started.Add(p.timeout))
	}

	if s == nil || r.wait(s.name) == nil {
		return changed
	}

	if r.Begun {
		set(&r.Until, r.signalDeadline(s))
	} else {
		set(&r.Due, r.wait(s.name).end(s))
	}

	return changed
}
