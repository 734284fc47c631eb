package txn

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the state machine of a run. The grain (saga_grain.go) and its driver, which executes the steps (saga_drive.go), call
// these methods on a copy of the record inside a transaction, and then store the copy. A run goes through each step by
// goToNextStep, beginStep (when the sleep before the step is over) and succeed. A failed attempt leads to scheduleRetry, or to
// fail, after which goToNextCompensation works through Undo backwards. finish ends the run in either direction. nextActionTime
// tells the driver when to wake.

// sagaRecord is the transactional state of a run. Its methods are the rules of sagas: they do no I/O and read no clock. The zero
// record means that there is no run.
//
//pb:options copy decode=decodeSagaRecord
type sagaRecord struct {
	Phase   Phase  `pb:"1"`
	Nonce   string `pb:"2"` // distinguishes the run from others with the same id, and prefixes its idempotency keys
	Change  uint64 `pb:"3"` // grows with each change of the position and each failed attempt: see isAt
	Version uint32 `pb:"4"`
	Plan    uint64 `pb:"5"` // the hash of the step labels of that version

	Step  string   `pb:"6"`           // the label of the step that is executed or compensated next
	Begun bool     `pb:"7"`           // the sleep before that step is over
	Done  []string `pb:"8,omitempty"` // the labels of the steps that were executed or skipped
	Undo  []string `pb:"9,omitempty"` // the labels of the steps to compensate; the last is compensated first
	Firm  bool     `pb:"10"`          // a pivot may have taken effect, so Cancel is refused
	Past  bool     `pb:"11"`          // a pivot has succeeded, so the run cannot fail

	Data    []byte            `pb:"12"`
	Signals map[string][]byte `pb:"13,put=appendSignals,read=.readSignal,type=[]SagaRequest"`
	Values  *wire.Values      `pb:"14,put=.Append,get=wire.DecodeValues,type=wire.Values"` // the context values of the call of Start

	Tries int    `pb:"15,max=math.MaxUint32"` // the number of failed attempts at this position
	Spent int    `pb:"16,max=math.MaxUint32"` // how many of those attempts count towards the step's limit
	Error string `pb:"17"`                    // the error of the last failed attempt

	Started  time.Time     `pb:"18"`
	Ended    time.Time     `pb:"19"`
	Due      time.Time     `pb:"20"` // the end of the sleep before the step; for a finished run, when it is deleted
	Again    time.Time     `pb:"21"` // the end of the delay after a failed attempt
	Until    time.Time     `pb:"22"` // the end of the wait for a signal
	Deadline time.Time     `pb:"23"` // the end of the saga's Timeout
	Keep     time.Duration `pb:"24,zigzag"`

	Reason failureReason `pb:"25"`
	Failed string        `pb:"26"` // the step at which the run failed
	Why    string        `pb:"27"` // the text of the cause, shortened
	Cause  []byte        `pb:"28"` // the step's error, encoded

	// Waits holds the steps that the run has reached but not executed: the current step, and the steps that a migration to a new
	// version has postponed by inserting other steps before them. A step that neither sleeps nor awaits has an entry only after
	// such a migration. Runs stored by release 0.3 have no entries.
	Waits []sagaWait `pb:"31"`
	// Pivots names the pivots that were executed. A silo of release 0.3 drops Waits and Pivots when it stores the run.
	Pivots []string `pb:"32,omitempty"`

	// Release 0.4 drops these fields when it stores the run: see appendStoredRun.
	Rounds   []sagaRound  `pb:"33"`
	Paused   bool         `pb:"34"` // the step has failed, and the run waits for Resume
	Queued   string       `pb:"35"` // the key of the limiter in whose queue the run waits
	Parent   sagaParent   `pb:"36,omitempty"`
	Children sagaChildren `pb:"37,omitempty"`

	// OpenLoops holds the loops that the run is inside, and KnowsLoops reports whether that list is complete. Release 0.5 drops
	// both: see migrateLoops.
	OpenLoops  []sagaLoop `pb:"50"`
	KnowsLoops bool       `pb:"51"`

	// Only replies have these fields.
	ID              string `pb:"29"`
	Problem         string `pb:"30"` // why the build cannot continue the run
	Round           uint64 `pb:"38"` // the round of the step, if it is inside a loop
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
	maxRetryDelay = 5 * time.Minute
	// stuckAfterAttempts is the number of consecutive failed attempts after which a run counts as stuck.
	stuckAfterAttempts = 5
	// maxErrorInStatus bounds the text of an error in a Status, in bytes.
	maxErrorInStatus = 400
)

func (r *sagaRecord) isUnfinished() bool { return r.Phase == Running || r.Phase == Compensating }

// isUncollected reports whether the run is a finished child whose parent may still need its result.
func (r *sagaRecord) isUncollected() bool { return r.Parent.Saga != "" && !r.isUnfinished() }

// reachedPivot reports whether the run has reached a pivot, so that it cannot be cancelled. An earlier release may have stored
// Past without Firm.
func (r *sagaRecord) reachedPivot() bool { return r.Firm || r.Past }

// hasLostPivotNames reports whether the run has executed a pivot, and a silo of release 0.3 has stored the run without the
// pivot's name.
func (r *sagaRecord) hasLostPivotNames() bool { return r.Past && len(r.Pivots) == 0 }

// isAt reports whether r is the same run as seen, and still at the same position and attempt. A signal or a Resume does not
// change that.
func (r *sagaRecord) isAt(seen *sagaRecord) bool {
	return r.Nonce == seen.Nonce && r.Change == seen.Change
}

// clearPosition clears everything that belongs to the current step: its label, its attempts and its times.
func (r *sagaRecord) clearPosition() {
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

// hasPassed reports whether the run has executed or skipped a step with the name of s. It compares names and not labels, because
// a later version may have turned a Step into a Call, for example.
func (r *sagaRecord) hasPassed(s *sagaStep) bool {
	return slices.ContainsFunc(r.Done, func(label string) bool { return stepNameOf(label) == s.name })
}

// firstPending returns the first step of p that the run has not passed, or whose BackTo it has yet to evaluate. It returns nil if
// there is none.
func (r *sagaRecord) firstPending(p *sagaDefinition) *sagaStep {
	for _, s := range p.steps {
		if !r.hasPassed(s) || r.hasPendingLoopDecision(s) {
			return s
		}
	}

	return nil
}

// hasStepInFlight reports whether the run has begun a step which it cannot leave for another version's steps.
func (r *sagaRecord) hasStepInFlight() bool {
	isPivot := r.Firm && !r.Past // A Step is in this state after it has returned Later.
	return r.Phase == Running && r.Begun && (stepTypeOf(r.Step).mayActBeforeSuccess() || isPivot)
}

// goToNextStep goes to the first step of p that the run has not passed, and that its If does not skip. It begins that step unless
// the run must first sleep, or get a permit. If no step remains, the run is completed.
func (r *sagaRecord) goToNextStep(p *sagaDefinition, now time.Time) error {
	r.clearPosition()
	for s := r.firstPending(p); s != nil; s = r.firstPending(p) {
		if r.hasPendingLoopDecision(s) {
			if err := r.decideLoop(s); err != nil {
				return err
			}
			continue
		}

		shouldRun, at, err := s.evaluate(r.Data)
		if err != nil {
			return fmt.Errorf("the If or At of %s: %w", s.name, err)
		}

		if !shouldRun {
			if err := r.passStep(s); err != nil {
				return err
			}
			continue
		}

		// A step that sleeps or awaits gets an entry in Waits (saga_wait.go). If it already has an entry, a migration has
		// postponed the step, and the time that the run has waited there still counts.
		switch w := r.findWait(s.name); {
		case w == nil && (s.after > 0 || at.After(now) || s.typ == awaitStep):
			r.Waits = append(r.Waits, sagaWait{Step: s.name, Reached: now, At: at})
		case w != nil && w.Reached.IsZero(): // recordWait has added this entry, so its At already includes the step's After
			w.At = laterTime(w.At, at)
		case w != nil:
			w.At = at
		}

		r.Step = s.label
		r.Due = r.findWait(s.name).sleepEnd(s)
		r.enterLoops(p)

		if !r.Due.After(now) && !s.hasLimit {
			r.beginStep(s, now)
		}

		return nil
	}

	r.finish(Completed, now)
	return nil
}

// beginStep ends the sleep before a step. A Call may take effect from now on, so its compensation is recorded before its first
// attempt. A run whose deadline has passed begins nothing, least of all a pivot: it stays before the step, where it times out.
func (r *sagaRecord) beginStep(s *sagaStep, now time.Time) {
	if r.isPastDeadline(now) {
		return
	}

	r.Change++
	r.Begun = true
	r.Due = time.Time{}
	if s.typ == awaitStep {
		r.recordWait(s, now) // a run stored by release 0.3 may have slept before this step
	}
	if w := r.findWait(s.name); w != nil && w.Began.IsZero() {
		w.Began = now
	}
	r.Until = r.signalDeadline(s)
	if s.typ.mayActBeforeSuccess() {
		r.recordEffect(s)
	}
	r.Children = sagaChildren{Saga: s.childSaga}
}

// recordEffect records that a step has taken effect, or may have: its compensation is added to Undo, and a pivot disables Cancel
// and the run's deadline. For a Call and for Children that happens when they begin, for other steps when they commit.
func (r *sagaRecord) recordEffect(s *sagaStep) {
	if s.hasCompensation() && !r.Past && !slices.Contains(r.Undo, s.label) {
		r.Undo = append(r.Undo, s.label)
	}

	if s.isPivot {
		r.Firm = true
		r.Deadline = time.Time{}
	}
}

// succeed records that the step, or its compensation, has returned nil with the given data. The run continues with the next step
// or compensation.
func (r *sagaRecord) succeed(p *sagaDefinition, s *sagaStep, data []byte, now time.Time) error {
	r.Data = data
	if r.Phase == Compensating {
		r.Undo = r.Undo[:len(r.Undo)-1]
		r.goToNextCompensation(now)
		return nil
	}

	if !s.typ.mayActBeforeSuccess() {
		r.recordEffect(s)
	}

	// Firm without Past means that this step was a pivot when it began.
	if s.isPivot || r.Firm && !r.Past {
		r.Pivots = append(r.Pivots, s.name)
	}

	if r.Firm { // the step was a pivot when it began, regardless of what this build declares
		r.Past = true
		r.Undo = nil
	}

	if err := r.passStep(s); err != nil {
		return err
	}

	return r.goToNextStep(p, now)
}

// scheduleRetry records a failed attempt, and the end of the delay before the next attempt.
func (r *sagaRecord) scheduleRetry(err error, initialDelay time.Duration, now time.Time) {
	delay := backoff.Doubled(initialDelay, max(r.Tries, 0), max(initialDelay, maxRetryDelay))
	r.Change++
	r.Tries++
	r.Error, r.Again = truncatedError(err), now.Add(delay)
}

// fail records why the run does not complete, and begins to compensate.
func (r *sagaRecord) fail(reason failureReason, message string, now time.Time) {
	r.Phase = Compensating
	r.Reason = reason
	r.Failed = r.Step
	r.Why = message
	r.goToNextCompensation(now)
}

// goToNextCompensation goes to the last step that is still to be compensated.
func (r *sagaRecord) goToNextCompensation(now time.Time) {
	r.clearPosition()
	if len(r.Undo) == 0 {
		r.finish(Compensated, now)
		return
	}

	r.Step = r.Undo[len(r.Undo)-1]
	r.Begun = true
}

// finish ends the run in phase p, drops what only an unfinished run needs, and sets when the run is deleted.
func (r *sagaRecord) finish(p Phase, now time.Time) {
	r.clearPosition()
	r.Phase, r.Ended, r.Due = p, now, now.Add(r.Keep)
	r.Done = nil
	r.Values = nil
	r.Waits = nil
	r.Pivots = nil
	r.Children = sagaChildren{}
	r.OpenLoops = nil
	r.KnowsLoops = false

	if p != Abandoned { // the Undo of an abandoned run lists the steps that must be compensated manually
		r.Undo = nil
	}

	for name := range r.Signals {
		r.Signals[name] = nil // the name is kept, so that a repeated Send is recognized
	}
}

// migrate gives the run the current version, and its converted data. definitionFor has checked that this version has all that the run
// needs. The run stays at its step if it is compensating, has begun a Call or Children, or that step is also the next one in the
// new version.
func (r *sagaRecord) migrate(p *sagaProgram, data []byte, now time.Time) error {
	r.migrateLoops(p)

	target := p.current
	r.Change++
	r.Version = target.version
	r.Plan = target.hash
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

	next := r.firstPending(target)
	if r.hasStepInFlight() || next != nil && next.label == r.Step {
		r.enterLoops(target)
		return nil
	}

	r.recordWait(target.stepByLabel(r.Step), now) // when the run comes back to the step, it does not wait again
	return r.goToNextStep(target, now)
}

// awaitsSignal reports whether the run waits for a signal.
func (r *sagaRecord) awaitsSignal() bool {
	_, sent := r.Signals[stepNameOf(r.Step)]
	return r.Phase == Running && r.Begun && stepTypeOf(r.Step) == awaitStep && !sent
}

// timeoutAt returns when the run times out if nothing else happens, or the zero time if it never does.
func (r *sagaRecord) timeoutAt() time.Time {
	switch {
	case r.Phase != Running:
		return time.Time{}
	case r.awaitsSignal() && !r.Paused && !r.Until.IsZero() && (r.Past || r.Deadline.IsZero() || r.Until.Before(r.Deadline)):
		return r.Until
	case r.Past:
		return time.Time{}
	}

	return r.Deadline
}

// isPastDeadline reports whether the saga's own Timeout has expired.
func (r *sagaRecord) isPastDeadline(now time.Time) bool {
	return r.Phase == Running && !r.Past && !r.Deadline.IsZero() && !r.Deadline.After(now)
}

// isOverdue reports whether the run has timed out.
func (r *sagaRecord) isOverdue(now time.Time) bool {
	limit := r.timeoutAt()
	return !limit.IsZero() && !limit.After(now)
}

// nextActionTime returns when the driver has something to do: the end of a sleep or retry delay, or a timeout. The zero time
// means immediately. ok is false if there is no run, or if it waits without a limit for something that will wake it.
func (r *sagaRecord) nextActionTime() (at time.Time, ok bool) {
	if r.isUncollected() {
		return r.Again, true
	}

	at = laterTime(r.Due, r.Again)
	ok = r.Phase != 0 && !r.awaitsSignal() && !r.Paused && r.Queued == "" && !r.Children.Waiting
	if limit := r.timeoutAt(); !limit.IsZero() && (!ok || limit.Before(at)) {
		return limit, true
	}

	return at, ok
}

// reminderTime returns the time for which an idle run sets its reminder. ok is false if it needs none.
func (r *sagaRecord) reminderTime(now time.Time) (at time.Time, ok bool) {
	at, ok = r.nextActionTime()
	if latest := now.Add(queuedReminderDelay); r.Queued != "" && (!ok || latest.Before(at)) {
		return latest, true
	}
	return laterTime(at, now), ok
}

// isDue reports whether there is something to do now.
func (r *sagaRecord) isDue(now time.Time) bool {
	at, ok := r.nextActionTime()
	return ok && !at.After(now)
}

// truncatedError returns the text of err, truncated to about maxErrorInStatus bytes.
func truncatedError(err error) string {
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
