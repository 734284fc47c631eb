package model

import (
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// transaction is one attempt of an outermost transaction.
type transaction struct {
	// turn is that in which the transaction began.
	turn       *turn
	isReadOnly bool
	// isDoomed is set if the attempt must not commit.
	isDoomed bool
	// mayBeDoomed is set if the attempt may have been aborted already. Each of its operations may then fail with any error.
	mayBeDoomed bool
	isFinished  bool
	// isUnfinished is set if a call is running when the function returns, and mayBeUnfinished if a call races with the return.
	isUnfinished, mayBeUnfinished bool
	// hasUnservedCall is set if a call was not executed for a reason that may pass.
	hasUnservedCall bool

	// added has the steps that each grain's txn.State has gained.
	added     map[int][]int
	hasWrites bool
	// beforeReturn has the checks of goroutines that the function waits for, and atEnd all that depends on the outcome.
	beforeReturn []func()
	atEnd        []func(isCommitted bool)
}

// doom does nothing outside of transactions.
func (t *transaction) doom() {
	if t != nil {
		t.isDoomed = true
		t.mayBeDoomed = true
	}
}

func (c *checker) transaction(f frame, step *program.Step, record *program.Record) {
	if f.transaction != nil {
		c.nestedTransaction(f, step, record)
		return
	}

	if record.Interleaved && !c.lendsTurn(f) {
		c.violate(record, "a turn was not kept during a commit", "another turn of g%d ran while the transaction committed", f.grain)
	}

	var allowed []pattern
	for i, execution := range record.Executions {
		t := &transaction{turn: f.turn, isReadOnly: step.Form == program.ReadAtomic || f.turn.isReadOnly(), added: map[int][]int{}}
		isRepeated := i < len(record.Executions)-1

		// A deadline or a panic ends a transaction even if its attempt has lost a conflict before.
		isInterrupted := record.Expired && record.Outcome != program.OK || execution.Outcome.Has(program.Panicking)
		isInDoubt := isInterrupted && !isRepeated && execution.Outcome == program.OK && record.Outcome.Has(program.InDoubt)
		if isRepeated || isInterrupted && !isInDoubt {
			t.doom()
		}

		f.transaction = t
		c.sequence(f, step.Body, execution)
		for _, check := range t.beforeReturn {
			check()
		}

		allowed = t.results(record, execution)
		isCommitted := !isRepeated && record.Done && record.Outcome == program.OK
		if isInDoubt && !t.isDoomed {
			c.hasDoubt = true
			c.dependsOnTiming = true
			isCommitted = c.commitsInDoubt
			allowed = append(allowed, failure(program.Unknown|program.HasID|program.InDoubt).or(program.ContextEnded))
		}

		c.end(f, isCommitted)
	}

	if record.Expired {
		allowed = append(allowed, failure(program.Aborted|program.ContextEnded).or(program.NotExecuted|program.Unknown))
	}

	c.expect(step, record, allowed...)
}

// lendsTurn reports whether rule 2 lets other turns run while a transaction that begins in f commits.
func (c *checker) lendsTurn(f frame) bool {
	return f.turn != nil && f.turn.form == program.Transactional && c.program.Grains[f.grain].OnlyStates && len(f.waiting) == 0
}

// results returns what a transaction may return after its last attempt (rule 6).
func (t *transaction) results(record *program.Record, execution *program.Execution) []pattern {
	unfinished := failure(program.Aborted | program.UnfinishedCall)
	outcome := execution.Outcome

	switch {
	case outcome.Has(program.Panicking | program.RuntimePanicked):
		return []pattern{exactly(outcome)}
	case outcome != program.OK && (t.hasUnservedCall || t.isDoomed || record.Expired):
		return []pattern{exactly(outcome).or(program.Aborted &^ outcome)}
	case outcome != program.OK:
		return []pattern{exactly(outcome)}
	case t.isUnfinished:
		return []pattern{unfinished}
	case t.isDoomed && !record.Expired:
		return []pattern{unfinished}
	case t.isDoomed || record.Late:
		return []pattern{unfinished, failure(program.Aborted).or(program.ContextEnded)}
	case t.mayBeUnfinished:
		return []pattern{success, unfinished}
	}

	return []pattern{success}
}

// end applies all of an attempt's work, or none.
func (c *checker) end(f frame, isCommitted bool) {
	t := f.transaction
	t.isFinished = true

	// An attempt's doom does not excuse other errors of those who use it afterwards.
	t.mayBeDoomed = false

	if isCommitted {
		for index, steps := range t.added {
			c.grains[index].committed = append(c.grains[index].committed, steps...)
		}
	}

	if isCommitted && t.hasWrites {
		f.eachCall(func(c *call) {
			c.hasChanged = true
			c.hasCommitted = true
		})
	}

	for _, check := range t.atEnd {
		check(isCommitted)
	}
}

// nestedTransaction checks a transaction that joins another. It can neither commit nor roll back.
func (c *checker) nestedTransaction(f frame, step *program.Step, record *program.Record) {
	refusals := refusalsIn(f)
	if len(record.Executions) == 0 {
		c.expect(step, record, refusals.patterns...)
		return
	}

	if len(record.Executions) > 1 {
		c.violate(record, "a nested transaction ran twice", "its function has run %d times", len(record.Executions))
	}

	f.isBelowReadOnly = f.isBelowReadOnly || step.Form == program.ReadAtomic
	c.sequence(f, step.Body, record.Executions[0])

	outcome := record.Executions[0].Outcome
	if outcome == program.OK && refusals.isCertain {
		c.expect(step, record, refusals.patterns...)
		return
	}

	c.expect(step, record, append(refusals.patterns, exactly(outcome))...)
}

// goroutine applies rule 5.
func (c *checker) goroutine(f frame, step *program.Step, record *program.Record) {
	if len(record.Executions) == 0 {
		c.violate(record, Hang, "the goroutine has not begun, so its method or its transaction has not ended")
		return
	}

	execution := record.Executions[0]
	t := f.transaction
	f.waiting = nil
	f.calls = nil
	f.hasDeadline = false
	f.limitsCalls = false

	switch {
	case t == nil:
		f.turn = nil
		c.sequence(f, step.Body, execution)
	case execution.Joined:
		f.isDetached = f.turn != t.turn
		t.beforeReturn = append(t.beforeReturn, func() { c.sequence(f, step.Body, execution) })
	default:
		f.isDetached = true
		f.isAbandoned = false // the goroutine has waited for its method
		t.atEnd = append(t.atEnd, func(bool) { c.sequence(f, step.Body, execution) })
	}
}

// leave checks a call that nobody waits for. Its write must be stored if and only if the call has succeeded, and the transaction
// has committed.
func (c *checker) leave(f frame, step *program.Step, record *program.Record) {
	t := f.transaction
	call := record.Executions[0]
	c.noteCaller(step.Grain, f.requestValue)

	if !call.Done {
		c.violate(record, Hang, "the call has not returned")
	}

	// A read-only transaction loses nothing if a call is still running.
	if record.Value == program.StillRunning && !t.isReadOnly {
		t.isUnfinished = true
		t.doom()
	} else {
		t.mayBeUnfinished = true
		t.mayBeDoomed = true
	}

	if !call.Done || call.Outcome != program.OK {
		return
	}

	if step.Form == program.Running || t.isReadOnly {
		c.violate(record, "leave running: the call has succeeded", "the call returned nil, although its write could not take effect")
		return
	}

	c.write(f, &program.Record{Result: call.Result}, program.Effect{Step: step.ID, Place: program.InState(step.Grain)})
}
