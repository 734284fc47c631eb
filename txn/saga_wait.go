package txn

import (
	"slices"
	"time"
)

// sagaWait is what a run has waited for a step. The options of the present build say how much remains.
type sagaWait struct {
	Step    string    `pb:"1"` // the name
	Reached time.Time `pb:"2"` // After counts from here
	At      time.Time `pb:"3"` // what the step's At has returned
	Began   time.Time `pb:"4"` // the end of the sleep, once that is over. The Timeout of an Await counts from here
}

// wait returns what the run has waited for the step of that name, or nil.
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

// patience returns when the wait for a step's signal ends; zero for never.
func (r *sagaRecord) patience(s *sagaStep) time.Time {
	if w := r.wait(s.name); w != nil && s.sort == awaitStep && s.timeout > 0 && !r.Past {
		return w.Began.Add(s.timeout)
	}
	return time.Time{}
}

// noteWait gives the run's step an entry in Waits, from the times that the run has. s is that step, or nil if it is gone.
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

// follow gives the run the times that the options of this build call for, and says whether any has changed.
// s is the run's step, or nil if the run has none in this build.
func (r *sagaRecord) follow(p *sagaProgram, s *sagaStep) (changed bool) {
	set := func(t *time.Time, to time.Time) {
		if !t.Equal(to) {
			*t, changed = to, true
		}
	}
	if r.Keep < p.keep { // never less: during a rollout, an older build would forget the ids of a newer one
		r.Keep, changed = p.keep, true
	}
	if !r.unfinished() {
		set(&r.Due, r.Ended.Add(r.Keep))
	}
	if r.Phase != Running {
		return changed
	}
	switch {
	case r.Version != p.present.version: // the saga's Timeout was chosen for the present steps
	case p.timeout == 0 || r.reachedPivot():
		set(&r.Deadline, time.Time{})
	default:
		set(&r.Deadline, r.Started.Add(p.timeout))
	}
	if s == nil || r.wait(s.name) == nil {
		return changed
	}
	if r.Begun {
		set(&r.Until, r.patience(s))
	} else {
		set(&r.Due, r.wait(s.name).end(s))
	}
	return changed
}
