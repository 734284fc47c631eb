package txn

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the rules of loops. The last step of a loop has the option BackTo, whose condition decides whether the loop
// repeats. When a run loops back, it discards its progress in the steps of the loop, including their signals and compensations,
// and increments the round of each step. The round, which counts the iterations, is part of a step's idempotency key, and a
// signal for the step must name it (see SignalOf.InRound).
//
// A new version may put a loop's BackTo on a step that a run has already passed in its current round. The run must then still
// evaluate that BackTo, or it would fall out of the loop. A run that has left the loop must not evaluate it again.
// sagaRecord.OpenLoops distinguishes the two cases.

// sagaRound is the round of a step to which the run has looped back. Other steps are in round 1.
type sagaRound struct {
	Step      string `pb:"1"` // the step's name
	Number    uint64 `pb:"2"`
	Signalled uint64 `pb:"3"` // the last earlier round in which the step's signal arrived
}

// sagaLoop is a loop that the run has entered, and whose BackTo it has yet to evaluate.
type sagaLoop struct {
	Steps     []string `pb:"1"`           // the names of the loop's steps, in order. The last step has the BackTo
	InnerEnds []string `pb:"2,omitempty"` // the other steps that have a BackTo
}

// loopOf describes the loop that ends with a step.
func loopOf(end *sagaStep) (l sagaLoop) {
	for _, s := range end.loop {
		l.Steps = append(l.Steps, s.name)
		if s != end && s.loop != nil {
			l.InnerEnds = append(l.InnerEnds, s.name)
		}
	}

	return l
}

func (l sagaLoop) endsWith(s *sagaStep) bool {
	return len(l.Steps) > 0 && l.Steps[len(l.Steps)-1] == s.name
}

// findEndIn returns the step that ends the loop in another version, or nil if the loop is gone. Among the loops of target, it
// chooses the first one that shares the most steps with l. A loop that was nested inside l counts only if it now contains the
// first step of l that target still has.
func (l sagaLoop) findEndIn(target *sagaDefinition) (best *sagaStep) {
	remaining := slices.DeleteFunc(slices.Clone(l.Steps), func(name string) bool { return target.stepByName(name) == nil })

	maxShared := 0
	for _, end := range target.steps {
		shared := slices.DeleteFunc(loopOf(end).Steps, func(name string) bool { return !slices.Contains(remaining, name) })
		if len(shared) <= maxShared {
			continue
		}
		if slices.Contains(l.InnerEnds, end.name) && !slices.Contains(shared, remaining[0]) {
			continue
		}

		best = end
		maxShared = len(shared)
	}

	return best
}

// roundOf returns the round of the step with that name.
func (r *sagaRecord) roundOf(name string) sagaRound {
	if i := slices.IndexFunc(r.Rounds, func(round sagaRound) bool { return round.Step == name }); i >= 0 {
		return r.Rounds[i]
	}
	return sagaRound{Step: name, Number: 1}
}

// signalRound returns the round of the step that awaits a signal, in the run whose action ctx serves.
//
//go:noinline
func signalRound(ctx context.Context, name string) int {
	for _, round := range wire.WorkOf(ctx).Rounds {
		if round.Step == name {
			return int(round.Number)
		}
	}

	return 1
}

// idempotencyKeyOf returns the idempotency key of the step with that name. The key has no round number in round 1, so a loop can
// be added to a step that is in progress.
func (r *sagaRecord) idempotencyKeyOf(name string) string {
	key := r.Nonce + "." + name
	if round := r.roundOf(name).Number; round > 1 {
		key += "." + strconv.FormatUint(round, 10)
	}
	return key
}

// passStep leaves a step that was executed, skipped, or has failed and continues through its Else, and loops back if the step's
// BackTo returns true.
func (r *sagaRecord) passStep(s *sagaStep) error {
	r.Done = append(r.Done, s.label)
	r.Waits = slices.DeleteFunc(r.Waits, func(w sagaWait) bool { return w.Step == s.name })

	if s.loop != nil {
		return r.decideLoop(s)
	}

	return nil
}

// isLoopOpen reports whether the run is inside the loop that ends with a step.
func (r *sagaRecord) isLoopOpen(end *sagaStep) bool {
	return slices.ContainsFunc(r.OpenLoops, func(l sagaLoop) bool { return l.endsWith(end) })
}

func (r *sagaRecord) openLoop(end *sagaStep) {
	if !r.isLoopOpen(end) {
		r.OpenLoops = append(r.OpenLoops, loopOf(end))
	}
}

// enterLoops records the loops that contain the run's step. A step that a new version adds to a loop which the run has left does
// not reopen that loop.
func (r *sagaRecord) enterLoops(p *sagaDefinition) {
	current := p.stepByLabel(r.Step)
	for _, end := range p.steps {
		if slices.Contains(end.loop, current) && !r.hasPassed(end) {
			r.openLoop(end)
		}
	}

	r.KnowsLoops = true
}

// hasPendingLoopDecision reports whether s ends a loop whose BackTo the run has yet to evaluate, although it has passed s.
func (r *sagaRecord) hasPendingLoopDecision(s *sagaStep) bool {
	return s.loop != nil && r.hasPassed(s) && r.isLoopOpen(s)
}

// decideLoop evaluates the BackTo of s, and begins the next round if it returns true.
func (r *sagaRecord) decideLoop(s *sagaStep) error {
	repeat, err := s.shouldRepeat(r.Data)
	if err != nil {
		return fmt.Errorf("the BackTo of %s: %w", s.name, err)
	}

	r.OpenLoops = slices.DeleteFunc(r.OpenLoops, func(l sagaLoop) bool { return l.endsWith(s) })
	if !repeat {
		return nil
	}

	for _, step := range s.loop {
		r.beginRound(step.name)
	}

	return nil
}

// migrateLoops replaces each of OpenLoops by its counterpart in the current version. The run must still have its old Version.
func (r *sagaRecord) migrateLoops(p *sagaProgram) {
	// Without KnowsLoops, OpenLoops is incomplete. It is rebuilt if this build has the run's steps, whose hash is Plan.
	if ownDefinition := p.earlier[r.Version]; !r.KnowsLoops && ownDefinition != nil && ownDefinition.hash == r.Plan {
		r.enterLoops(ownDefinition)
	}

	old := r.OpenLoops
	r.OpenLoops = nil
	for _, l := range old {
		if end := l.findEndIn(p.current); end != nil {
			r.openLoop(end)
		}
	}

	if !r.KnowsLoops {
		r.inferOpenLoop(p.current)
	}
}

// inferOpenLoop is for runs that release 0.5 has stored, without OpenLoops. Such a run counts as inside a loop of the new version
// if the last step that it has passed ends that loop, and its current step is in the same round and does not follow the loop.
func (r *sagaRecord) inferOpenLoop(target *sagaDefinition) {
	current := stepNameOf(r.Step)

	for _, s := range slices.Backward(target.steps) {
		if s.name == current {
			return
		}
		if !r.hasPassed(s) {
			continue
		}

		if s.loop != nil && r.roundOf(s.name).Number == r.roundOf(current).Number {
			r.openLoop(s)
		}
		return
	}
}

// beginRound discards the progress of the step with that name (its completion, compensation, wait and signal), and increments its round.
func (r *sagaRecord) beginRound(name string) {
	round := r.roundOf(name)
	if _, sent := r.Signals[name]; sent {
		round.Signalled = round.Number
	}

	round.Number++
	isThisStep := func(label string) bool { return stepNameOf(label) == name }
	r.Done, r.Undo = slices.DeleteFunc(r.Done, isThisStep), slices.DeleteFunc(r.Undo, isThisStep)
	r.Waits = slices.DeleteFunc(r.Waits, func(w sagaWait) bool { return w.Step == name })
	r.Rounds = append(slices.DeleteFunc(r.Rounds, func(round sagaRound) bool { return round.Step == name }), round)
	delete(r.Signals, name)
}

// checkRound reports whether a signal is a duplicate from an earlier round, or returns an error if the run does not accept it.
// inLoop reports whether the signal's Await is inside a loop.
func (r *sagaRecord) checkRound(name string, signalledRound uint64, inLoop bool) (repeated bool, err error) {
	switch round := r.roundOf(name); {
	case signalledRound == 0 && inLoop:
		return false, fmt.Errorf("%w: the signal %s is awaited in a loop, which is in round %d. Name the round that it is for, in Go with InRound",
			ErrRound, name, round.Number)
	case signalledRound == 0 || signalledRound == round.Number:
		return false, nil
	case signalledRound > round.Number:
		return false, fmt.Errorf("%w: the signal %s is for round %d, and the run is only in round %d", ErrRound, name, signalledRound, round.Number)
	case signalledRound == round.Signalled:
		return true, nil
	default:
		return false, fmt.Errorf("%w: the signal %s is for round %d, and the run is in round %d", ErrTooLate, name, signalledRound, round.Number)
	}
}

// closeLoop checks the BackTo of the definition's last step so far, and marks the steps of its loop.
func (p *sagaDefinition) closeLoop() error {
	last := p.steps[len(p.steps)-1]
	first := slices.IndexFunc(p.steps, func(s *sagaStep) bool { return s.name == last.backTo })
	if first < 0 {
		var names []string
		for _, s := range p.steps {
			names = append(names, s.name)
		}
		return fmt.Errorf("BackTo(%q) names neither this step nor an earlier one: choose among %q", last.backTo, names)
	}

	last.loop = slices.Clone(p.steps[first:])
	for _, s := range last.loop {
		s.inLoop = true
		if s.isPivot {
			return fmt.Errorf("its loop contains the pivot %s. Put the pivot before or after the loop", s.name)
		}
	}

	if !slices.ContainsFunc(last.loop, func(s *sagaStep) bool { return !s.optional }) {
		return fmt.Errorf("each step of its loop has an If, so the run could go back to %s forever without doing anything. Remove one", last.backTo)
	}

	return nil
}
