// Package model checks the trace of a program against the rules of the programming model, which docs/rules.md states. It does not
// import Martinelli.
//
// The model walks through the steps sequentially. At each step it computes the outcomes that the rules allow, checks that the
// recorded outcome is one of them, and continues with that one. It has no clock: a record reports whether its deadline had passed.
// At the end it compares the stored effects with those of the steps that have succeeded.
package model

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// Hang is the class of violations in which a step has never returned.
const Hang = "hang"

// Violation is a difference between a trace and the rules.
type Violation struct {
	Placement program.Placement
	// Record is nil if the violation belongs to no single step.
	Record *program.Record
	// Class is the same for similar violations. It names no step and no grain.
	Class string
	Text  string
}

// Check returns the violations in the traces of a program, which has one trace per placement.
func Check(p *program.Program, traces []*program.Trace) []Violation {
	var violations []Violation
	var checkers []*checker

	for _, trace := range traces {
		c := newChecker(p, trace)
		c.check()

		// The trace must be right for one of the two outcomes of a transaction that is in doubt.
		if c.hasDoubt && len(c.violations) > 0 {
			c = newChecker(p, trace)
			c.commitsInDoubt = true
			c.check()
		}

		checkers = append(checkers, c)
		violations = append(violations, c.violations...)
	}

	if len(violations) > 0 {
		return violations
	}

	return disagreements(checkers)
}

// checker checks one trace.
type checker struct {
	program    *program.Program
	trace      *program.Trace
	violations []Violation

	effects map[program.Effect]bounds
	grains  []grain
	// final has the records that all placements must agree on, unless dependsOnTiming is set.
	final           []*program.Record
	dependsOnTiming bool

	// hasDoubt is set if a transaction was submitted just before its deadline. commitsInDoubt assumes that it has committed.
	hasDoubt, commitsInDoubt bool
}

// grain is what the model knows about a grain.
type grain struct {
	// committed has the steps in its txn.State.
	committed []int
	// requestValues has those of all its callers.
	requestValues              []string
	isActivated, isDeactivated bool
	// isUnordered is set if the model does not know the order of the grain's writes and reads.
	isUnordered bool
}

func newChecker(p *program.Program, trace *program.Trace) *checker {
	c := &checker{program: p, trace: trace, effects: map[program.Effect]bounds{}}
	for _, declared := range p.Grains {
		c.grains = append(c.grains, grain{isUnordered: declared.Shared})
	}

	return c
}

// frame is what the context of a step carries, and where the step runs.
type frame struct {
	requestValue string
	hasDeadline  bool
	// limitsCalls is set if the method or the atomic block has set the deadline itself, inside the transaction.
	limitsCalls bool
	// turn is nil outside of grains, and in goroutines that have outlived their method.
	turn *turn
	// hook is the innermost hook that waits for the step, or nil.
	hook *turn
	// waiting has the turns of this thread that wait for the current one.
	waiting []waitingTurn
	// calls has the calls that the step is a part of, the innermost last.
	calls []*call
	// grain is the index of the grain whose code runs.
	grain int

	transaction *transaction
	// isBelowReadOnly is set inside a readonly method or a ReadAtomic that has joined a transaction which may write.
	isBelowReadOnly bool
	// isDetached is set in a goroutine that has outlived its method, and has the context of a transaction.
	isDetached bool
	// isAbandoned is set below a call whose caller has left without an answer. Its method may still run when the transaction's
	// function ends, so a goroutine that begins then need not have outlived it.
	isAbandoned bool
	// mayOutliveTransaction is set if that call was made inside the transaction, which does not wait for it.
	mayOutliveTransaction bool
	// isInParallel is set in a function of grains.Parallel, unless that was called in a transaction. A transaction that the function
	// begins does not hold the turn.
	isInParallel bool
	// isRetry is set if the context is that of txn.Retry.
	isRetry bool
}

func (c *checker) check() {
	c.sequence(frame{}, c.program.Steps, c.trace.Main)
	c.remainingHooks()
	c.compareEffects()

	for _, problem := range c.trace.Problems {
		c.violate(nil, "the interpreter has noticed a problem", "%s", problem)
	}
}

func (c *checker) violate(record *program.Record, class, format string, arguments ...any) {
	violation := Violation{Placement: c.trace.Placement, Record: record, Class: class, Text: fmt.Sprintf(format, arguments...)}
	c.violations = append(c.violations, violation)
}

// sequence checks the steps that an execution has reached.
func (c *checker) sequence(f frame, steps []program.Step, execution *program.Execution) {
	for i := range steps {
		record := execution.RecordOf(&steps[i])
		if record != nil {
			c.step(f, &steps[i], record)
		}
	}
}

// lastingRefusals match ErrNotExecuted, but a transaction that fails with one is not worth repeating.
const lastingRefusals = program.TooLarge | program.OneWayInTransaction | program.NotActive

func (c *checker) step(f frame, step *program.Step, record *program.Record) {
	c.note(f, step, record)

	switch step.Op {
	case program.Call:
		if step.IsBackground() {
			c.background(f, step, record)
		} else {
			c.call(f, step, record)
		}
	case program.Publish, program.Remind, program.StartSaga:
		c.background(f, step, record)
	case program.Transaction:
		c.transaction(f, step, record)
	case program.Add:
		c.add(f, step, record)
	case program.Read:
		c.read(f, step, record)
	case program.Save:
		c.save(f, step, record, program.InSavedState(f.grain))
	case program.Append:
		c.save(f, step, record, program.InJournal(f.grain, 0))
	case program.Count:
		c.count(f, step, record)
	case program.Pay:
		c.pay(f, step, record)
	case program.Sleep:
		c.expectValue(step, record, "")
	case program.WithValues:
		f.requestValue = program.RequestValue(step.ID)
		c.sequence(f, step.Body, record.Executions[0])
	case program.WithDeadline:
		f.limitsCalls = f.limitsCalls || f.transaction != nil && !f.hasDeadline
		f.hasDeadline = true
		c.sequence(f, step.Body, record.Executions[0])
	case program.Parallel:
		c.parallel(f, step, record)
	case program.Go:
		c.goroutine(f, step, record)
	case program.Leave:
		c.leave(f, step, record)
	case program.Retry:
		c.retry(f, step, record)
	}

	if f.transaction != nil && record.Outcome.Has(program.NotExecuted) && !record.Outcome.Has(lastingRefusals) {
		f.transaction.hasUnservedCall = true
	}

	if !record.Done {
		c.violate(record, Hang, "#%d has not returned", step.ID)
	}
}

// note keeps a record for the comparison of placements.
func (c *checker) note(f frame, step *program.Step, record *program.Record) {
	if record.Expired || step.Op == program.Leave {
		c.dependsOnTiming = true
	}

	isUnorderedRead := step.Op == program.Read && c.grains[f.grain].isUnordered
	if !isUnorderedRead && (f.transaction == nil || !f.transaction.mayBeDoomed) {
		c.final = append(c.final, record)
	}
}

// disagreements applies rule 1. Where the other rules leave a choice, all placements must make the same one.
func disagreements(checkers []*checker) []Violation {
	checkers = slices.DeleteFunc(checkers, func(c *checker) bool { return c.dependsOnTiming })

	for i := 1; i < len(checkers); i++ {
		first, other := checkers[0], checkers[i]

		for n, record := range other.final[:min(len(first.final), len(other.final))] {
			reference := first.final[n]
			if reference.Step != record.Step {
				break
			}

			if reference.Outcome != record.Outcome || reference.Value != record.Value {
				class := fmt.Sprintf("placements disagree: %v, and %v", reference.Outcome, record.Outcome)
				other.violate(record, class, "expected the same result as %s: %v (%s)", first.trace.Placement, reference, reference.Text)

				return other.violations
			}
		}
	}

	return nil
}
