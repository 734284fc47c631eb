package model

import (
	"slices"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// turn is the run of a method or a hook.
type turn struct {
	grain int
	form  program.Form
}

func (t *turn) isReadOnly() bool { return t != nil && t.form == program.ReadOnly }

// waitingTurn is a turn that waits for a call, which it has made in a transaction or outside of one.
type waitingTurn struct {
	*turn
	transaction *transaction
}

// call collects what a method and its own calls have changed, for rule 7.
type call struct {
	hasChanged, mayHaveChanged     bool
	hasCommitted, mayHaveCommitted bool
}

func (f frame) eachCall(mark func(*call)) {
	for _, c := range f.calls {
		mark(c)
	}
}

// call checks a call that its caller waits for, and returns what the call has changed.
func (c *checker) call(f frame, step *program.Step, record *program.Record) *call {
	if f.turn != nil {
		caller := waitingTurn{turn: f.turn}
		if !f.isInParallel {
			caller.transaction = f.transaction
		}
		f.waiting = append(slices.Clone(f.waiting), caller)
	}

	c.noteCaller(step.Grain, f.requestValue)
	refusals := c.refusalsOfCall(f, step, record)
	changes := &call{}

	if len(record.Executions) == 0 {
		c.expect(step, record, refusals.patterns...)
	} else {
		if refusals.isCertain {
			c.expectNoExecution(step, record, "it had to be refused with "+refusals.patterns[0].String())
		}

		execution := c.method(f, step, record, changes)
		c.expect(step, record, resultsOfCall(f, step, record, execution, changes)...)
		c.expectValue(step, record, replyOf(step))
	}

	// The transaction cannot know what an unanswered call has done, so it must not commit (rule 6).
	if record.Outcome.Has(program.Unknown) {
		f.eachCall(func(c *call) { c.mayHaveChanged = true })
		f.transaction.doom()
	}

	return changes
}

func replyOf(step *program.Step) string {
	if step.Form == program.Transactional {
		return program.ReplyValue(step.Body[0].ID, 0)
	}

	return program.ReplyValue(step.ID, 0)
}

func (c *checker) refusalsOfCall(f frame, step *program.Step, record *program.Record) *refusals {
	r := refusalsIn(f)

	if step.Has(program.LargeArgument) {
		r.require(failure(program.TooLarge | program.NotExecuted))
	}

	// At the deadline, a turn may stop waiting and end before the call arrives. Then the call is no cycle.
	mayHaveOutlastedTurn := f.isAbandoned && len(record.Executions) > 0 && record.Executions[0].Saw.AtDeadline
	if isCycle(f, step) && !mayHaveOutlastedTurn {
		r.require(failure(program.Cycle))
	}

	switch {
	case record.Late:
		r.require(notSent)
	case record.Expired:
		r.allow(notSent)
		r.allow(unanswered)
	}

	if failed, ok := c.failedActivation(step.Grain); ok {
		r.require(failed)
	}
	if step.Has(program.IfActive) {
		c.addRefusalIfInactive(r, step, record)
	}

	// A retry that is not executed says nothing about the first call.
	for i, refusal := range r.patterns {
		if f.isRetry && refusal.must.Has(program.NotExecuted) {
			r.patterns[i] = failure(program.Unknown | program.HasID)
		}
	}

	return r
}

// isCycle reports whether a call would wait for a turn that waits for the call.
func isCycle(f frame, step *program.Step) bool {
	return slices.ContainsFunc(f.waiting, func(w waitingTurn) bool {
		switch {
		case w.grain != step.Grain:
			return false
		case w.transaction != nil:
			return w.transaction != f.transaction
		case w.form == program.ReadOnly:
			return step.Form != program.ReadOnly || f.transaction != nil
		}

		return w.form != program.Reentrant
	})
}

// method checks the run of a step's body in its target grain.
func (c *checker) method(f frame, step *program.Step, record *program.Record, changes *call) *program.Execution {
	if len(record.Executions) > 1 {
		c.violate(record, "a method ran twice", "its body has run %d times", len(record.Executions))
	}

	execution := record.Executions[0]
	c.expectArrival(record, execution, program.Arrival{Grain: step.Grain, RequestValue: f.requestValue})
	c.activate(step.Grain)

	f.grain = step.Grain
	f.turn = &turn{grain: step.Grain, form: step.Form}
	f.calls = append(slices.Clone(f.calls), changes)
	f.isBelowReadOnly = f.transaction != nil && (f.isBelowReadOnly || step.Form == program.ReadOnly)
	f.isDetached = false
	f.isAbandoned = f.isAbandoned || record.Outcome.Has(program.Unknown)
	f.mayOutliveTransaction = f.mayOutliveTransaction || f.transaction != nil && record.Outcome.Has(program.Unknown)
	f.limitsCalls = false
	f.isRetry = false
	f.isInParallel = false
	c.sequence(f, step.Body, execution)

	if step.Has(program.Deactivates) {
		// In a transaction, the hook may run before or after the later steps.
		c.grains[step.Grain].isUnordered = c.grains[step.Grain].isUnordered || f.transaction != nil
		c.deactivate(step.Grain, record)
	}

	return execution
}

// expectArrival applies rule 1: request values travel, plain context values do not, and times arrive in UTC.
func (c *checker) expectArrival(record *program.Record, execution *program.Execution, expected program.Arrival) {
	saw := execution.Saw

	switch {
	case saw.Grain != expected.Grain:
		c.violate(record, "wrong grain", "expected to reach g%d; reached g%d", expected.Grain, saw.Grain)
	case saw.RequestValue != expected.RequestValue:
		c.violate(record, "wrong request value", "expected the request value %q; got %q", expected.RequestValue, saw.RequestValue)
	case saw.PlainValue != "":
		c.violate(record, "a plain context value has arrived", "expected no plain context value; got %q", saw.PlainValue)
	case saw.ZoneOffset != 0:
		c.violate(record, "a time zone has arrived", "expected a time in UTC; got one at UTC%+d s", saw.ZoneOffset)
	}
}

// resultsOfCall returns what the caller of a method may get, given how the method has ended.
func resultsOfCall(f frame, step *program.Step, record *program.Record, execution *program.Execution, changes *call) []pattern {
	var allowed []pattern

	switch outcome := execution.Outcome; {
	case f.limitsCalls && record.Overdue && !f.transaction.mayBeDoomed: // rule 1: another silo would not have answered
	case outcome.Has(program.Panicking | program.RuntimePanicked):
		allowed = append(allowed, failure(program.MethodPanicked))
	case outcome != program.OK:
		allowed = append(allowed, passedOn(step, outcome, changes))
	case step.Has(program.LargeResult):
		allowed = append(allowed, failure(program.TooLarge))
	default:
		allowed = append(allowed, success)
	}

	if record.Expired {
		allowed = append(allowed, unanswered)
	}
	if f.transaction != nil && f.transaction.mayBeDoomed {
		allowed = append(allowed, anyError)
	}

	return allowed
}

// passedOn returns a method's error as its caller sees it.
func passedOn(step *program.Step, outcome program.Outcome, changes *call) pattern {
	seen := exactly(outcome).without(program.NotExecuted | program.NotActive | program.OneWayInTransaction | program.IsForeignStruct)

	switch {
	case step.Form == program.Idempotent || step.Form == program.ReadOnly: // they declare that a repetition is safe
		return seen
	case changes.hasChanged:
		return seen.without(program.Aborted)
	case changes.mayHaveChanged:
		return seen.or(outcome & program.Aborted)
	}

	return seen
}

// parallel checks each function of grains.Parallel, and that the result has all their errors.
func (c *checker) parallel(f frame, step *program.Step, record *program.Record) {
	execution := record.Executions[0]

	// One function can abort the transaction of those that the model checks before it.
	if f.transaction != nil && (mayAbortTransaction(execution) || leavesCall(*step)) {
		f.transaction.mayBeDoomed = true
	}

	f.isInParallel = f.isInParallel || f.transaction == nil
	c.sequence(f, step.Body, execution)

	if len(execution.Records) != len(step.Body) {
		c.violate(record, "parallel: a function has not run", "%d of %d functions have run", len(execution.Records), len(step.Body))
	}

	var joined program.Outcome
	for _, branch := range execution.Records {
		joined |= branch.Outcome
	}

	if joined.Has(program.Panicking) {
		joined = program.Failed | program.Panicking
	}

	// txn.IDOf looks only at the first error of a call.
	c.expect(step, record, exactly(joined).or(joined&program.HasID))
}

// mayAbortTransaction reports whether an execution contains a call that is unanswered, or that nobody waits for.
func mayAbortTransaction(execution *program.Execution) bool {
	return slices.ContainsFunc(execution.Records, func(record *program.Record) bool {
		if record.Outcome.Has(program.Unknown|program.UnfinishedCall) || record.Value == program.StillRunning {
			return true
		}

		return slices.ContainsFunc(record.Executions, mayAbortTransaction)
	})
}

// leavesCall reports whether a step contains a call that nobody waits for. If that call races with the end of its method, the trace
// does not show whether it has aborted the transaction.
func leavesCall(step program.Step) bool {
	return step.Op == program.Leave || slices.ContainsFunc(step.Body, leavesCall)
}

// pay applies rule 3: the deposit reaches the grain that the reference was made for, and the reference comes back unchanged.
func (c *checker) pay(f frame, step *program.Step, record *program.Record) {
	// The account begins its own transaction, so a readonly caller matters only through the transaction that it is in.
	f.turn = nil
	refusals := refusalsOfWrite(f, record)
	if record.Late {
		refusals.require(notSent)
	}
	if record.Expired {
		refusals.allow(unanswered)
	}

	c.expect(step, record, refusals.orElse(success)...)
	c.expectValue(step, record, string(step.Form))
	c.write(f, record, program.Effect{Step: step.ID, Place: string(step.Form)})

	if record.Outcome == program.OK && f.transaction == nil {
		f.eachCall(func(c *call) { c.hasCommitted = true })
	}
}

// retry applies rule 7 to each round of the manual's loop.
func (c *checker) retry(f frame, step *program.Step, record *program.Record) {
	retried := &step.Body[0]

	// changes and method belong to the last round that has run the method.
	changes := &call{}
	var method *program.Execution

	for i, round := range record.Executions {
		f.hasDeadline = i == 0 && step.Has(program.Hurries)
		attempt := round.Records[0]
		mustNotRun := f.isRetry && changes.hasCommitted
		isAnswered := f.isRetry && changes.mayHaveCommitted && len(attempt.Executions) == 0

		if mustNotRun || isAnswered {
			c.expectStoredReply(retried, attempt, method)
		} else {
			c.note(f, retried, attempt)
			changes = c.call(f, retried, attempt)
		}

		if len(attempt.Executions) > 0 {
			method = attempt.Executions[0]
		}

		if len(round.Records) > 1 {
			c.expectNoExecution(&step.Body[1], round.Records[1], "its context is that of the retry of another call")
			c.expectWrongRetry(&step.Body[1], round.Records[1])
		}

		f.isRetry = attempt.Outcome.Has(program.HasID)
	}
}

// expectStoredReply checks the retry of a call that has committed.
func (c *checker) expectStoredReply(step *program.Step, record *program.Record, method *program.Execution) {
	c.expectNoExecution(step, record, "it retries a call that has committed")

	allowed := []pattern{failure(program.ReplyLost)}
	if method.Outcome == program.OK && !step.Has(program.LargeResult) {
		allowed = append(allowed, success)
	}

	c.expect(step, record, allowed...)
	c.expectValue(step, record, replyOf(step))
}

func (c *checker) expectWrongRetry(step *program.Step, record *program.Record) {
	allowed := []pattern{failure(program.WrongRetry)}
	if step.Has(program.LargeArgument) {
		allowed = append(allowed, failure(program.TooLarge|program.NotExecuted), failure(program.Unknown|program.HasID))
	}

	c.expect(step, record, allowed...)
}
