package txn

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the state machine of a run. The grain (saga_grain.go) and its driver (saga_drive.go) call these methods on a
// copy of the record inside an atomic block, and then store the copy. A run goes through each step by goToNextStep, begin
// (when the sleep before the step is over) and succeed. A failed try leads to retry, or to fail, after which compensate
// works through Undo backwards. finish ends the run in either direction. next tells the driver when to wake.

// sagaRecord is the transactional state of a run. Its methods are the rules of sagas: they do no I/O and read no clock. The
// zero record is no run.
//
//pb:options copy decode=decodeSagaRecord
type sagaRecord struct {
	Phase   Phase  `pb:"1"`
	Nonce   string `pb:"2"` // tells the run from others with its id, and begins its idempotency keys
	Change  uint64 `pb:"3"` // grows with each change of the position and each failed try: see isAt
	Version uint32 `pb:"4"`
	Plan    uint64 `pb:"5"` // the hash of that version's steps

	Step  string   `pb:"6"`           // the label of what is made or compensated next
	Begun bool     `pb:"7"`           // the sleep before that step is over
	Done  []string `pb:"8,omitempty"` // steps that were made or left out
	Undo  []string `pb:"9,omitempty"` // steps to compensate, the last one first
	Firm  bool     `pb:"10"`          // a pivot may have taken effect, so Cancel is refused
	Past  bool     `pb:"11"`          // a pivot has succeeded, so the run cannot fail

	Data    []byte            `pb:"12"`
	Signals map[string][]byte `pb:"13,put=appendSignals,read=.readSignal,type=[]SagaRequest"`
	Values  *wire.Values      `pb:"14,put=.Append,get=wire.DecodeValues,type=wire.Values"` // the context values of the call of Start

	Tries int    `pb:"15,max=math.MaxUint32"` // that failed at this position
	Spent int    `pb:"16,max=math.MaxUint32"` // those of them that count towards the step's limit
	Error string `pb:"17"`                    // of the last failed try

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

	// Release 0.4 drops these when it stores the run: see appendStoredRun.
	Rounds   []sagaRound  `pb:"33"`
	Paused   bool         `pb:"34"` // the step has failed, and the run waits for Resume
	Queued   string       `pb:"35"` // the key of the limiter in whose queue the run waits
	Parent   sagaParent   `pb:"36,omitempty"`
	Children sagaChildren `pb:"37,omitempty"`

	// OpenLoops has the loops that the run is inside, and KnowsLoops says that it is complete. Release 0.5 drops both: see moveLoops.
	OpenLoops  []sagaLoop `pb:"50"`
	KnowsLoops bool       `pb:"51"`

	// Only replies have these.
	ID              string `pb:"29"`
	Problem         string `pb:"30"` // why the build cannot go on
	Round           uint64 `pb:"38"` // of the step, if that is inside a loop
	RunningChildren int    `pb:"39,max=math.MaxUint32"`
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

// isUncollected says that the run is a finished child whose parent may still need its result.
func (r *sagaRecord) isUncollected() bool { return r.Parent.Saga != "" && !r.unfinished() }

// reachedPivot says that the run cannot be cancelled. An earlier release may have stored Past without Firm.
func (r *sagaRecord) reachedPivot() bool { return r.Firm || r.Past }

// lostPivots says that the run has made a pivot, and that an earlier release has stored the run without its name.
func (r *sagaRecord) lostPivots() bool { return r.Past && len(r.Pivots) == 0 }

// isAt says whether r is the same run as seen, and still at the same position and try. A signal or a Resume does not change
// that.
func (r *sagaRecord) isAt(seen *sagaRecord) bool {
	return r.Nonce == seen.Nonce && r.Change == seen.Change
}

// leavePosition clears all that belongs to the present step: its label, its tries and its times.
func (r *sagaRecord) leavePosition() {
	r.Change++
	r.Step = ""
	r.Begun = false
	r.Tries = 0
	r.Spent = 0
	r.Error = ""
	r.Due = time.Time{}
	r.Again = time.Time{}
	r.Until = time.Time{}
	r.Paused = false
	r.Queued = ""
	r.Children.Waiting = false
}

// passed says whether the run has made or left out a step with the name of s. It compares names and not labels, because a
// later version may have turned a Step into a Call, for example.
func (r *sagaRecord) passed(s *sagaStep) bool {
	return slices.ContainsFunc(r.Done, func(label string) bool { return nameOf(label) == s.name })
}

// firstPending returns the first step of p that the run has not passed, or whose BackTo it has yet to ask. It returns nil if there
// is none.
func (r *sagaRecord) firstPending(p *sagaPlan) *sagaStep {
	for _, s := range p.steps {
		if !r.passed(s) || r.owesDecision(s) {
			return s
		}
	}

	return nil
}

// isUnderWay says that the run has begun a step which it cannot leave for another version's steps.
func (r *sagaRecord) isUnderWay() bool {
	isPivot := r.Firm && !r.Past // A Step is that after a Later.
	return r.Phase == Running && r.Begun && (sortOf(r.Step).actsAtOnce() || isPivot)
}

// goToNextStep goes to the first step of p that the run has not passed, and that its If does not leave out. It begins that
// step unless the run must first sleep, or get a permit. If no step remains, the run is completed.
func (r *sagaRecord) goToNextStep(p *sagaPlan, now time.Time) error {
	r.leavePosition()
	for s := r.firstPending(p); s != nil; s = r.firstPending(p) {
		if r.owesDecision(s) {
			if err := r.decideLoop(s); err != nil {
				return err
			}
			continue
		}

		made, at, err := s.evaluate(r.Data)
		if err != nil {
			return fmt.Errorf("the If or At of %s: %w", s.name, err)
		}

		if !made {
			if err := r.pass(s); err != nil {
				return err
			}
			continue
		}

		// A step that sleeps or awaits gets an entry in Waits (saga_wait.go). If it has one, a move has put the step off,
		// and what the run has waited there still counts.
		switch w := r.wait(s.name); {
		case w == nil && (s.after > 0 || at.After(now) || s.sort == awaitStep):
			r.Waits = append(r.Waits, sagaWait{Step: s.name, Reached: now, At: at})
		case w != nil && w.Reached.IsZero(): // an entry of noteWait, whose At also stands for the end of the After
			w.At = later(w.At, at)
		case w != nil:
			w.At = at
		}

		r.Step = s.label
		r.Due = r.wait(s.name).end(s)
		r.enterLoops(p)

		if !r.Due.After(now) && !s.limited {
			r.begin(s, now)
		}

		return nil
	}

	r.finish(Completed, now)
	return nil
}

// begin ends the sleep before a step. A Call may take effect from now on, so its compensation is recorded before its first
// try. A run whose deadline has passed begins nothing, least of all a pivot: it stays before the step, where it times out.
func (r *sagaRecord) begin(s *sagaStep, now time.Time) {
	if r.isPastDeadline(now) {
		return
	}

	r.Change++
	r.Begun = true
	r.Due = time.Time{}
	if s.sort == awaitStep {
		r.noteWait(s, now) // a run of 811117a may have slept before it
	}
	if w := r.wait(s.name); w != nil && w.Began.IsZero() {
		w.Began = now
	}
	r.Until = r.signalDeadline(s)
	if s.sort.actsAtOnce() {
		r.noteEffect(s)
	}
	r.Children = sagaChildren{Saga: s.child}
}

// noteEffect records that a step has taken effect, or may have: its compensation joins Undo, and a pivot ends cancelling and
// the run's deadline. For a Call and for Children that happens when they begin, for other steps when they commit.
func (r *sagaRecord) noteEffect(s *sagaStep) {
	if s.compensates() && !r.Past && !slices.Contains(r.Undo, s.label) {
		r.Undo = append(r.Undo, s.label)
	}

	if s.pivot {
		r.Firm = true
		r.Deadline = time.Time{}
	}
}

// succeed records that the step, or its compensation, has returned nil and left data. The run goes on to the next one.
func (r *sagaRecord) succeed(p *sagaPlan, s *sagaStep, data []byte, now time.Time) error {
	r.Data = data
	if r.Phase == Compensating {
		r.Undo = r.Undo[:len(r.Undo)-1]
		r.compensate(now)
		return nil
	}

	if !s.sort.actsAtOnce() {
		r.noteEffect(s)
	}

	// Firm without Past says that this step was a pivot when it began.
	if s.pivot || r.Firm && !r.Past {
		r.Pivots = append(r.Pivots, s.name)
	}

	if r.Firm { // it was a pivot when it began, whatever this build says
		r.Past = true
		r.Undo = nil
	}

	if err := r.pass(s); err != nil {
		return err
	}

	return r.goToNextStep(p, now)
}

// retry notes a failed try, and the pause before the next.
func (r *sagaRecord) retry(err error, first time.Duration, now time.Time) {
	pause := backoff.Doubled(first, max(r.Tries, 0), max(first, longestSagaPause))
	r.Change++
	r.Tries++
	r.Error, r.Again = briefly(err), now.Add(pause)
}

// fail records why the run does not complete, and begins to compensate.
func (r *sagaRecord) fail(reason failureReason, why string, now time.Time) {
	r.Phase = Compensating
	r.Reason = reason
	r.Failed = r.Step
	r.Why = why
	r.compensate(now)
}

// compensate goes to the last step that is still to be compensated.
func (r *sagaRecord) compensate(now time.Time) {
	r.leavePosition()
	if len(r.Undo) == 0 {
		r.finish(Compensated, now)
		return
	}

	r.Step = r.Undo[len(r.Undo)-1]
	r.Begun = true
}

// finish ends the run in phase p, drops what only an unfinished run needs, and sets when the run is forgotten.
func (r *sagaRecord) finish(p Phase, now time.Time) {
	r.leavePosition()
	r.Phase, r.Ended, r.Due = p, now, now.Add(r.Keep)
	r.Done = nil
	r.Values = nil
	r.Waits = nil
	r.Pivots = nil
	r.Children = sagaChildren{}
	r.OpenLoops = nil
	r.KnowsLoops = false

	if p != Abandoned { // the Undo of an abandoned run says what is left to do by hand
		r.Undo = nil
	}

	for name := range r.Signals {
		r.Signals[name] = nil // the name answers a Send that is repeated
	}
}

// move gives the run the present version, and its converted data. planOf has checked that this version has all that the run
// needs. The run stays at its step if it is compensating, has begun a Call or Children, or that step is also the next one in the new
// version.
func (r *sagaRecord) move(p *sagaProgram, data []byte, now time.Time) error {
	r.moveLoops(p)

	to := p.present
	r.Change++
	r.Version = to.version
	r.Plan = to.hash
	r.Data = data
	r.Tries = 0
	r.Error = ""
	r.Again = time.Time{}
	r.applyOptions(p, nil)
	if r.isPastDeadline(now) {
		r.fail(timedOut, ErrTimeout.Error(), now)
	}
	if r.Phase != Running {
		return nil
	}

	next := r.firstPending(to)
	if r.isUnderWay() || next != nil && next.label == r.Step {
		r.enterLoops(to)
		return nil
	}

	r.noteWait(to.step(r.Step), now) // when the run comes back to the step, it does not wait again
	return r.goToNextStep(to, now)
}

// awaits says whether the run waits for a signal.
func (r *sagaRecord) awaits() bool {
	_, sent := r.Signals[nameOf(r.Step)]
	return r.Phase == Running && r.Begun && sortOf(r.Step) == awaitStep && !sent
}

// limit is when the run times out if nothing else happens; zero for never.
func (r *sagaRecord) limit() time.Time {
	switch {
	case r.Phase != Running:
		return time.Time{}
	case r.awaits() && !r.Paused && !r.Until.IsZero() && (r.Past || r.Deadline.IsZero() || r.Until.Before(r.Deadline)):
		return r.Until
	case r.Past:
		return time.Time{}
	}

	return r.Deadline
}

// isPastDeadline reports whether the saga's own Timeout has ended the run's time.
func (r *sagaRecord) isPastDeadline(now time.Time) bool {
	return r.Phase == Running && !r.Past && !r.Deadline.IsZero() && !r.Deadline.After(now)
}

// overdue says whether the run has timed out.
func (r *sagaRecord) overdue(now time.Time) bool {
	limit := r.limit()
	return !limit.IsZero() && !limit.After(now)
}

// next returns when the driver has something to do: the end of a sleep or pause, or a timeout. The zero time means at once.
// ok is false if there is no run, or if it waits without a limit for something that will wake it.
func (r *sagaRecord) next() (at time.Time, ok bool) {
	if r.isUncollected() {
		return r.Again, true
	}

	at = later(r.Due, r.Again)
	ok = r.Phase != 0 && !r.awaits() && !r.Paused && r.Queued == "" && !r.Children.Waiting
	if limit := r.limit(); !limit.IsZero() && (!ok || limit.Before(at)) {
		return limit, true
	}

	return at, ok
}

// reminder returns the time for which an idle run sets its reminder. ok is false if it needs none.
func (r *sagaRecord) reminder(now time.Time) (at time.Time, ok bool) {
	at, ok = r.next()
	if latest := now.Add(queuedReminder); r.Queued != "" && (!ok || latest.Before(at)) {
		return latest, true
	}
	return later(at, now), ok
}

// due says whether there is something to do now.
func (r *sagaRecord) due(now time.Time) bool {
	at, ok := r.next()
	return ok && !at.After(now)
}

// briefly returns the text of err, cut to about maxErrorInStatus bytes.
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
	r.OpenLoops = slices.Clone(r.OpenLoops) // a loop is replaced, never changed
	r.Rounds, r.Children.Running, r.Children.Ended = slices.Clone(r.Rounds), slices.Clone(r.Children.Running), slices.Clone(r.Children.Ended)
	return r
}
