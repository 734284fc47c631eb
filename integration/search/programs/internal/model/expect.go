package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// pattern matches the outcomes that have all elements of must, and otherwise only elements of may.
type pattern struct{ must, may program.Outcome }

var (
	success = pattern{}
	// anyError excludes panics.
	anyError = pattern{must: program.Failed, may: ^(program.Panicking | program.RuntimePanicked)}

	// These are the ways in which an operation ends with its context.
	notSent    = failure(program.ContextEnded | program.NotExecuted)
	unanswered = failure(program.ContextEnded | program.Unknown).or(program.HasID)
	timedOut   = failure(program.ContextEnded).or(program.NotExecuted | program.Unknown | program.HasID | program.Aborted)

	// finished is the refusal of work whose transaction has ended (rule 5).
	finished = failure(program.Aborted).or(program.NotExecuted)
	readOnly = failure(program.ReadOnlyViolated)
)

func failure(must program.Outcome) pattern { return pattern{must: program.Failed | must} }

func exactly(outcome program.Outcome) pattern { return pattern{must: outcome} }

// or makes elements optional.
func (p pattern) or(elements program.Outcome) pattern {
	return pattern{must: p.must &^ elements, may: p.may | elements}
}

// without forbids elements.
func (p pattern) without(elements program.Outcome) pattern {
	return pattern{must: p.must &^ elements, may: p.may &^ elements}
}

func (p pattern) matches(outcome program.Outcome) bool {
	return outcome&p.must == p.must && outcome&^(p.must|p.may) == 0
}

func (p pattern) String() string {
	switch {
	case p == anyError:
		return "any error"
	case p.may == 0:
		return p.must.String()
	}

	return fmt.Sprintf("%v (perhaps with %v)", p.must, p.may)
}

// refusals are the errors with which an operation can end before it has done anything.
type refusals struct {
	patterns []pattern
	// isCertain says that the operation must be refused.
	isCertain bool
}

func (r *refusals) allow(p pattern) { r.patterns = append(r.patterns, p) }

// require puts the pattern first, where reports look for the reason.
func (r *refusals) require(p pattern) {
	r.patterns = slices.Insert(r.patterns, 0, p)
	r.isCertain = true
}

// orElse returns all allowed patterns, given those of an operation that was not refused.
func (r *refusals) orElse(accepted ...pattern) []pattern {
	if r.isCertain {
		return r.patterns
	}

	return slices.Concat(accepted, r.patterns)
}

// refusalsIn returns the refusals that follow from the state of the frame's transaction.
func refusalsIn(f frame) *refusals {
	r := &refusals{}
	if f.transaction == nil {
		return r
	}

	switch {
	case f.transaction.isFinished:
		r.require(finished)
	case f.isDetached, f.mayOutliveTransaction:
		r.allow(finished)
	}

	if f.transaction.mayBeDoomed {
		r.allow(anyError)
	}

	return r
}

// refusalsOfWrite adds the refusals of rule 6, and those at a deadline.
func refusalsOfWrite(f frame, record *program.Record) *refusals {
	r := refusalsIn(f)

	switch {
	case f.transaction != nil && f.transaction.isReadOnly:
		r.require(readOnly)
	case f.isBelowReadOnly || f.turn.isReadOnly():
		r.allow(readOnly)
	}

	if record.Expired {
		r.allow(timedOut)
	}

	return r
}

// expect checks the outcome of a step that has returned.
func (c *checker) expect(step *program.Step, record *program.Record, allowed ...pattern) {
	if !record.Done || slices.ContainsFunc(allowed, func(p pattern) bool { return p.matches(record.Outcome) }) {
		return
	}

	var names []string
	for _, p := range allowed {
		names = append(names, p.String())
	}

	expected := strings.Join(names, ", or ")
	if expected == "" {
		expected = "that its body runs"
	}

	class := fmt.Sprintf("%s: %v", step.Op, record.Outcome)
	if len(allowed) > 0 {
		class += fmt.Sprintf(" instead of %v", allowed[0].must)
	}

	c.violate(record, class, "expected %s; got %v %q", expected, record.Outcome, record.Text)
}

// expectValue checks the value of a step that has succeeded.
func (c *checker) expectValue(step *program.Step, record *program.Record, value string) {
	if record.Done && record.Outcome == program.OK && record.Value != value {
		c.violate(record, string(step.Op)+": wrong value", "expected the value %q; got %q", value, record.Value)
	}
}

// expectNoExecution checks that the body of a step has not run.
func (c *checker) expectNoExecution(step *program.Step, record *program.Record, why string) {
	if len(record.Executions) > 0 {
		c.violate(record, fmt.Sprintf("%s: ran although %s", step.Op, why), "its body has run, although %s", why)
	}
}
