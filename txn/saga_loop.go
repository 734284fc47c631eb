package txn

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the rules of loops. Going back makes the run forget the steps of the loop, with their signals and compensations,
// and raises the round of each. The round is a part of a step's idempotency key, and of the address of its signal.
//
// A new version may put a loop's BackTo on a step that a run has already passed in its present round. The run must then still ask
// it, or it would fall out of the loop. A run that has left the loop must not ask again. sagaRecord.Undecided tells the two apart.

// sagaRound is the round of a step to which the run has gone back. Other steps are in round 1.
type sagaRound struct {
	Step      string `pb:"1"` // the name
	Number    uint64 `pb:"2"`
	Signalled uint64 `pb:"3"` // the last earlier round in which the step's signal came
}

// sagaUndecided is a step that the run has passed inside a loop, before asking that loop's BackTo.
type sagaUndecided struct {
	Step    string `pb:"1"` // the name
	LoopEnd string `pb:"2"` // the name of the last step of its innermost loop, when the run passed it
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

// keyOf returns the idempotency key of the step with that name. It has no number in round 1, so a loop can be added to a step that
// is under way.
func (r *sagaRecord) keyOf(name string) string {
	key := r.Nonce + "." + name
	if round := r.roundOf(name).Number; round > 1 {
		key += "." + strconv.FormatUint(round, 10)
	}
	return key
}

// pass leaves a step that was made, skipped or given up, and goes back if its loop says so.
func (r *sagaRecord) pass(s *sagaStep) error {
	r.Done = append(r.Done, s.label)
	r.Waits = slices.DeleteFunc(r.Waits, func(w sagaWait) bool { return w.Step == s.name })

	if s.loop != nil {
		return r.decideLoop(s)
	}
	if s.inLoop {
		r.noteUndecided(s)
	}

	return nil
}

func (r *sagaRecord) isUndecided(s *sagaStep) bool {
	return slices.ContainsFunc(r.Undecided, func(u sagaUndecided) bool { return u.Step == s.name })
}

func (r *sagaRecord) noteUndecided(s *sagaStep) {
	if !r.isUndecided(s) {
		r.Undecided = append(r.Undecided, sagaUndecided{Step: s.name, LoopEnd: s.loopEnd})
	}
}

// owesDecision reports whether s ends a loop whose BackTo the run has yet to ask, although it has passed s.
func (r *sagaRecord) owesDecision(s *sagaStep) bool {
	return s.loop != nil && r.passed(s) && r.isUndecided(s)
}

// decideLoop asks the BackTo of s, and begins the next round if that says so.
func (r *sagaRecord) decideLoop(s *sagaStep) error {
	again, err := s.again(r.Data)
	if err != nil {
		return fmt.Errorf("the BackTo of %s: %w", s.name, err)
	}

	for _, step := range s.loop {
		r.Undecided = slices.DeleteFunc(r.Undecided, func(u sagaUndecided) bool { return u.Step == step.name })
		if again {
			r.beginRound(step.name)
		}
	}

	return nil
}

// moveLoops adapts Undecided to the version to which the run moves.
func (r *sagaRecord) moveLoops(to *sagaPlan) {
	r.Undecided = slices.DeleteFunc(r.Undecided, func(u sagaUndecided) bool {
		s := to.named(u.Step)
		if s == nil || !s.inLoop {
			return true
		}

		// If the run's loop still has its end, a BackTo on s belongs to a new inner loop, which the run has already left behind.
		end := to.named(u.LoopEnd)
		return s.loop != nil && end != nil && end != s && slices.Contains(end.loop, s)
	})

	r.inferUndecided(to)
}

// inferUndecided is for runs that release 0.5 has stored, without Undecided. Such a run counts as inside a loop of the new version
// if the last step that it has passed ends that loop, and its present step is in the same round and does not follow the loop.
func (r *sagaRecord) inferUndecided(to *sagaPlan) {
	present := nameOf(r.Step)

	for _, s := range slices.Backward(to.steps) {
		if s.name == present {
			return
		}
		if !r.passed(s) {
			continue
		}

		if s.loop != nil && r.roundOf(s.name).Number == r.roundOf(present).Number {
			r.noteUndecided(s)
		}
		return
	}
}

// beginRound forgets what the step with that name has done.
func (r *sagaRecord) beginRound(name string) {
	round := r.roundOf(name)
	if _, sent := r.Signals[name]; sent {
		round.Signalled = round.Number
	}
	round.Number++
	isOwn := func(label string) bool { return nameOf(label) == name }
	r.Done, r.Undo = slices.DeleteFunc(r.Done, isOwn), slices.DeleteFunc(r.Undo, isOwn)
	r.Waits = slices.DeleteFunc(r.Waits, func(w sagaWait) bool { return w.Step == name })
	r.Rounds = append(slices.DeleteFunc(r.Rounds, func(round sagaRound) bool { return round.Step == name }), round)
	delete(r.Signals, name)
}

// checkRound says whether a signal repeats one of an earlier round, or why the run does not take it. inLoop says that its Await is
// inside a loop.
func (r *sagaRecord) checkRound(name string, sentFor uint64, inLoop bool) (repeated bool, err error) {
	switch round := r.roundOf(name); {
	case sentFor == 0 && inLoop:
		return false, fmt.Errorf("%w: the signal %s is awaited in a loop, which is in round %d. Name the round that it is for, in Go with InRound", ErrRound, name, round.Number)
	case sentFor == 0 || sentFor == round.Number:
		return false, nil
	case sentFor > round.Number:
		return false, fmt.Errorf("%w: the signal %s is for round %d, and the run is only in round %d", ErrRound, name, sentFor, round.Number)
	case sentFor == round.Signalled:
		return true, nil
	default:
		return false, fmt.Errorf("%w: the signal %s is for round %d, and the run is in round %d", ErrTooLate, name, sentFor, round.Number)
	}
}

// closeLoop checks the BackTo of the plan's last step so far, and marks the steps of its loop.
func (p *sagaPlan) closeLoop() error {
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
		s.loopEnd = cmp.Or(s.loopEnd, last.name)
		if s.inLoop = true; s.pivot {
			return fmt.Errorf("its loop contains the pivot %s. Put the pivot before or after the loop", s.name)
		}
	}
	if !slices.ContainsFunc(last.loop, func(s *sagaStep) bool { return !s.optional }) {
		return fmt.Errorf("each step of its loop has an If, so the run could go back to %s for ever without doing anything. Remove one", last.backTo)
	}
	return nil
}
