package txn

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// sagaRecord is the transactional state of a run. Its methods are the rules of sagas: they do no I/O and read no clock. The
// zero record is no run.
//
//pb:options copy decode=decodeSagaRecord
type sagaRecord struct {
	Phase   Phase  `pb:"1"`
	Nonce   string `pb:"2"` // tells the run from others with its id, and begins its idempotency keys
	Change  uint64 `pb:"3"` // counts changes of the position
	Version uint32 `pb:"4"`
	Plan    uint64 `pb:"5"` // the hash of that version's steps

	Step  string   `pb:"6"`           // the label of what is made or compensated next
	Begun bool     `pb:"7"`           // the sleep before it is over
	Done  []string `pb:"8,omitempty"` // steps that were made or left out
	Undo  []string `pb:"9,omitempty"` // steps to compensate, the last one first
	Firm  bool     `pb:"10"`          // a pivot may have been made: no cancelling
	Past  bool     `pb:"11"`          // a pivot was made: no failing

	Data    []byte            `pb:"12"`
	Signals map[string][]byte `pb:"13,put=appendSignals,read=.readSignal,type=[]SagaRequest"`
	Values  *wire.Values      `pb:"14,put=.Append,get=wire.DecodeValues,type=wire.Values"` // of the call that started it

	Tries int    `pb:"15,max=math.MaxUint32"` // that failed at this position
	Spent int    `pb:"16,max=math.MaxUint32"` // those of them that count towards the step's limit
	Error string `pb:"17"`                    // of the last one

	Started  time.Time     `pb:"18"`
	Ended    time.Time     `pb:"19"`
	Due      time.Time     `pb:"20"` // the end of the sleep before the step; of a finished run, when it is forgotten
	Again    time.Time     `pb:"21"` // the end of the pause after a failed try
	Until    time.Time     `pb:"22"` // the end of the wait for a signal
	Deadline time.Time     `pb:"23"` // of the run
	Keep     time.Duration `pb:"24,zigzag"`

	Reason failureReason `pb:"25"`
	Failed string        `pb:"26"` // the step at which the run failed
	Why    string        `pb:"27"` // the text of the cause, shortened
	Cause  []byte        `pb:"28"` // the step's error, encoded

	// Waits has the steps that the run has come to and not made: the present one, and those that a move has put off.
	// A step that neither sleeps nor awaits has an entry only after such a move. Runs of 811117a have none.
	Waits []sagaWait `pb:"31"`
	// Pivots names the pivots that were made. A silo of 811117a drops Waits and Pivots when it stores the run.
	Pivots []string `pb:"32,omitempty"`

	// Only replies have these.
	ID      string `pb:"29"`
	Problem string `pb:"30"` // why the build cannot go on
}

// failureReason is why a run did not complete. It is stored.
type failureReason uint8

const (
	stepFailed failureReason = iota + 1
	timedOut
	cancelled
	abandoned
)

const (
	longestSagaPause = 5 * time.Minute
	// stuckAfter is how many tries in a row fail before a run counts as stuck.
	stuckAfter = 5
	// maxErrorInStatus bounds the text of an error in a Status, in bytes.
	maxErrorInStatus = 400
)

func (r *sagaRecord) unfinished() bool { return r.Phase == Running || r.Phase == Compensating }

// reachedPivot says that the run cannot be cancelled. An earlier release may have stored Past without Firm.
func (r *sagaRecord) reachedPivot() bool { return r.Firm || r.Past }

// lostPivots says that the run has made a pivot, and that an earlier release has stored the run without its name.
func (r *sagaRecord) lostPivots() bool { return r.Past && len(r.Pivots) == 0 }

// isAt says whether the run is still where it was seen.
func (r *sagaRecord) isAt(seen *sagaRecord) bool {
	return r.Nonce == seen.Nonce && r.Change == seen.Change
}

// leave ends the present position.
func (r *sagaRecord) leave() {
	r.Change++
	r.Step, r.Begun = "", false
	r.Tries, r.Spent, r.Error = 0, 0, ""
	r.Due, r.Again, r.Until = time.Time{}, time.Time{}, time.Time{}
}

// passed says whether a step of that name was made or left out. A later version may have made another sort of step of it.
func (r *sagaRecord) passed(s *sagaStep) bool {
	return slices.ContainsFunc(r.Done, func(label string) bool { return nameOf(label) == s.name })
}

// arrive goes to the first step that is still to be made.
func (r *sagaRecord) arrive(p *sagaPlan, now time.Time) error {
	r.leave()
	for _, s := range p.steps {
		if r.passed(s) {
			continue
		}
		made, at, err := s.enter(r.Data)
		if err != nil {
			return fmt.Errorf("the If or At of %s: %w", s.name, err)
		}
		if !made {
			r.Done = append(r.Done, s.label)
			continue
		}
		switch w := r.wait(s.name); {
		case w == nil && (s.after > 0 || at.After(now) || s.sort == awaitStep):
			r.Waits = append(r.Waits, sagaWait{Step: s.name, Reached: now, At: at})
		case w != nil && w.Reached.IsZero(): // At also stands for the end of its After
			w.At = later(w.At, at)
		case w != nil:
			w.At = at
		}
		if r.Step, r.Due = s.label, r.wait(s.name).end(s); !r.Due.After(now) {
			r.begin(s, now)
		}
		return nil
	}
	r.finish(Completed, now)
	return nil
}

// begin ends the sleep before a step. A call may take effect from now on, so its compensation is noted first.
func (r *sagaRecord) begin(s *sagaStep, now time.Time) {
	r.Change++
	r.Begun, r.Due = true, time.Time{}
	if s.sort == awaitStep {
		r.noteWait(s, now) // a run of 811117a may have slept before it
	}
	if w := r.wait(s.name); w != nil && w.Began.IsZero() {
		w.Began = now
	}
	if r.Until = r.patience(s); s.sort == callStep {
		r.acts(s)
	}
}

func (r *sagaRecord) acts(s *sagaStep) {
	if s.undo != nil && !r.Past {
		r.Undo = append(r.Undo, s.label)
	}
	if s.pivot {
		r.Firm, r.Deadline = true, time.Time{}
	}
}

// succeed notes that the step, or its compensation, has returned nil.
func (r *sagaRecord) succeed(p *sagaPlan, s *sagaStep, data []byte, now time.Time) error {
	r.Data = data
	if r.Phase == Compensating {
		r.Undo = r.Undo[:len(r.Undo)-1]
		r.compensate(now)
		return nil
	}
	if s.sort != callStep {
		r.acts(s)
	}
	if s.pivot || r.Firm && !r.Past {
		r.Pivots = append(r.Pivots, s.name)
	}
	if r.Firm { // it was a pivot when it began, whatever this build says
		r.Past, r.Undo = true, nil
	}
	r.Done = append(r.Done, s.label)
	r.Waits = slices.DeleteFunc(r.Waits, func(w sagaWait) bool { return w.Step == s.name })
	return r.arrive(p, now)
}

// retry notes a failed try, and the pause before the next.
func (r *sagaRecord) retry(err error, first time.Duration, now time.Time) {
	pause := backoff.Doubled(first, max(r.Tries, 0), max(first, longestSagaPause))
	r.Change++
	r.Tries++
	r.Error, r.Again = briefly(err), now.Add(pause)
}

// fail turns the run back.
func (r *sagaRecord) fail(reason failureReason, why string, now time.Time) {
	r.Phase, r.Reason, r.Failed, r.Why = Compensating, reason, r.Step, why
	r.compensate(now)
}

// compensate goes to the last step that is still to be compensated.
func (r *sagaRecord) compensate(now time.Time) {
	r.leave()
	if len(r.Undo) == 0 {
		r.finish(Compensated, now)
		return
	}
	r.Step, r.Begun = r.Undo[len(r.Undo)-1], true
}

func (r *sagaRecord) finish(p Phase, now time.Time) {
	r.leave()
	r.Phase, r.Ended, r.Due = p, now, now.Add(r.Keep)
	r.Done, r.Values, r.Waits, r.Pivots = nil, nil, nil, nil
	if p != Abandoned { // those say what is left to do by hand
		r.Undo = nil
	}
	for name := range r.Signals {
		r.Signals[name] = nil // the name answers a Send that is repeated
	}
}

// move gives the run the present version, which has all that it needs.
func (r *sagaRecord) move(p *sagaProgram, data []byte, now time.Time) error {
	to := p.present
	r.Change++
	r.Version, r.Plan, r.Data = to.version, to.hash, data
	r.Tries, r.Error, r.Again = 0, "", time.Time{}
	r.follow(p, nil)
	if r.Phase == Running && !r.Deadline.IsZero() && !r.Deadline.After(now) { // it must not begin a pivot now
		r.fail(timedOut, ErrTimeout.Error(), now)
	}
	if r.Phase != Running || r.Begun && sortOf(r.Step) == callStep {
		return nil
	}
	next := slices.IndexFunc(to.steps, func(s *sagaStep) bool { return !r.passed(s) })
	if next >= 0 && to.steps[next].label == r.Step {
		return nil
	}
	r.noteWait(to.step(r.Step), now) // when the run comes back to the step, it does not wait again
	return r.arrive(to, now)
}

// awaits says whether the run waits for a signal.
func (r *sagaRecord) awaits() bool {
	_, sent := r.Signals[nameOf(r.Step)]
	return r.Phase == Running && r.Begun && sortOf(r.Step) == awaitStep && !sent
}

// limit is when the run times out if nothing else happens; zero for never.
func (r *sagaRecord) limit() time.Time {
	switch {
	case r.Phase != Running || r.Past:
		return time.Time{}
	case r.awaits() && !r.Until.IsZero() && (r.Deadline.IsZero() || r.Until.Before(r.Deadline)):
		return r.Until
	}
	return r.Deadline
}

// overdue says whether the run has timed out.
func (r *sagaRecord) overdue(now time.Time) bool {
	limit := r.limit()
	return !limit.IsZero() && !limit.After(now)
}

// next is when there is something to do: the zero time for at once. It is false if only a call can change the run.
func (r *sagaRecord) next() (at time.Time, ok bool) {
	at, ok = later(r.Due, r.Again), r.Phase != 0 && !r.awaits()
	if limit := r.limit(); !limit.IsZero() && (!ok || limit.Before(at)) {
		return limit, true
	}
	return at, ok
}

// due says whether there is something to do now.
func (r *sagaRecord) due(now time.Time) bool {
	at, ok := r.next()
	return ok && !at.After(now)
}

func briefly(err error) string {
	text := err.Error()
	if len(text) <= maxErrorInStatus {
		return text
	}
	return wire.Cut(text, maxErrorInStatus) + " …"
}

func cloneSagaRecord(r sagaRecord) sagaRecord {
	r.Done, r.Undo, r.Signals = slices.Clone(r.Done), slices.Clone(r.Undo), maps.Clone(r.Signals) // bytes are replaced, never changed
	r.Waits, r.Pivots = slices.Clone(r.Waits), slices.Clone(r.Pivots)
	return r
}
