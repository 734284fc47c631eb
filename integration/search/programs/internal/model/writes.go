package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// bounds say how often an effect may be stored.
type bounds struct{ least, most int }

// mayHaveEffect reports whether a failed write may have been made all the same.
func mayHaveEffect(record *program.Record) bool {
	return !record.Done || record.Expired && record.Outcome.Has(program.ContextEnded) && !record.Outcome.Has(program.NotExecuted|program.Aborted)
}

// settle notes a write, and calls check once it is known whether the write must have taken effect, and whether it may have.
func (c *checker) settle(f frame, record *program.Record, check func(must, may bool)) {
	must := record.Done && record.Outcome == program.OK
	may := must || mayHaveEffect(record)

	switch t := f.transaction; {
	case t == nil:
		f.eachCall(func(c *call) {
			c.hasChanged = c.hasChanged || must
			c.mayHaveChanged = c.mayHaveChanged || may || record.Expired
		})
		check(must, may)
	case t.isFinished:
		check(false, false)
	default:
		t.hasWrites = t.hasWrites || must
		t.atEnd = append(t.atEnd, func(isCommitted bool) { check(must && isCommitted, may && isCommitted) })
	}
}

func (c *checker) write(f frame, record *program.Record, effect program.Effect) {
	c.settle(f, record, func(must, may bool) {
		expected := c.effects[effect]
		if must {
			expected.least++
		}
		if may {
			expected.most++
		}

		c.effects[effect] = expected
	})
}

// refusalsOfState returns those of an operation on a txn.State.
func refusalsOfState(f frame, r *refusals) *refusals {
	if f.transaction == nil {
		r.require(failure(program.NoTransaction))
	}

	turnOver := failure(program.TurnOver).or(program.Aborted)
	switch {
	case f.isDetached && f.isAbandoned:
		r.allow(turnOver)
	case f.isDetached:
		r.require(turnOver)
	}

	return r
}

func (c *checker) add(f frame, step *program.Step, record *program.Record) {
	refusals := refusalsOfState(f, refusalsOfWrite(f, record))
	if f.turn.isReadOnly() {
		refusals.require(readOnly)
	}

	c.expect(step, record, refusals.orElse(success)...)

	if record.Outcome == program.OK && f.transaction != nil {
		f.transaction.added[f.grain] = append(f.transaction.added[f.grain], step.ID)
		c.write(f, record, program.Effect{Step: step.ID, Place: program.InState(f.grain)})
	}
}

// read checks that a transaction sees what was committed before it, and its own writes (rule 8).
func (c *checker) read(f frame, step *program.Step, record *program.Record) {
	refusals := refusalsOfState(f, refusalsIn(f))
	if record.Expired {
		refusals.allow(timedOut)
	}

	c.expect(step, record, refusals.orElse(success)...)

	if f.transaction != nil && !f.transaction.mayBeDoomed && !c.grains[f.grain].isUnordered {
		steps := slices.Concat(c.grains[f.grain].committed, f.transaction.added[f.grain])
		slices.Sort(steps)
		c.expectValue(step, record, fmt.Sprint(steps))
	}
}

func (c *checker) save(f frame, step *program.Step, record *program.Record, place string) {
	refusals := refusalsOfWrite(f, record)
	if f.transaction != nil {
		refusals.require(failure(program.SaveInTransaction))
	}

	c.expect(step, record, refusals.orElse(success)...)
	c.write(f, record, program.Effect{Step: step.ID, Place: place})
}

func (c *checker) count(f frame, step *program.Step, record *program.Record) {
	c.expect(step, record, refusalsOfWrite(f, record).orElse(success)...)
	c.write(f, record, program.Effect{Step: step.ID, Place: program.InVariable})
}

// background checks a step whose body runs later: a one-way, ordered or durable call, an event, a reminder or a saga.
func (c *checker) background(f frame, step *program.Step, record *program.Record) {
	refusals := refusalsOfWrite(f, record)
	if (step.Form == program.OneWay || step.Form == program.Ordered) && f.transaction != nil {
		refusals.require(failure(program.OneWayInTransaction | program.NotExecuted))
	}
	if step.Has(program.LargeArgument) {
		refusals.require(failure(program.TooLarge).or(program.NotExecuted | program.Aborted))
	}

	// The receiver stores the durable call of a readonly method. It cannot do that while its hook waits for the call, in a
	// transaction that has used the grain's reminders or states.
	if step.Form == program.Durable && f.turn != nil && f.turn.form == program.ReadOnly && c.mayBeAwaitedByHookTransaction(f, step.Grain) {
		refusals.allow(failure(program.Cycle))
	}

	c.expect(step, record, refusals.orElse(success)...)

	// Outside of a transaction, these steps begin one of their own.
	if f.transaction == nil && (step.Form == program.Durable || step.Op == program.Remind || step.Op == program.StartSaga) {
		f.eachCall(func(c *call) { c.mayHaveCommitted = c.mayHaveCommitted || record.Outcome == program.OK })
	}

	later := frame{requestValue: f.requestValue}
	if step.Op == program.Remind {
		later.requestValue = ""
	}
	if step.HasTarget() {
		c.noteCaller(step.Grain, f.requestValue)
		c.noteCaller(step.Grain, later.requestValue)
	}

	// A one-way call is dropped if its deadline passes while the grain is busy, or is being activated. An ordered call is not.
	mayBeDropped := step.Form == program.OneWay && f.hasDeadline && (record.Expired || c.mayBeBusy(step.Grain))
	c.dependsOnTiming = c.dependsOnTiming || mayBeDropped

	c.settle(f, record, func(must, may bool) {
		switch {
		case len(record.Executions) == 0 && must && !mayBeDropped:
			c.violate(record, step.Kind()+": lost", "its body has never run")
		case len(record.Executions) == 0:
		case !may:
			c.expectNoExecution(step, record, "the step has failed or was rolled back")
		case step.Op == program.StartSaga:
			c.expectArrival(record, record.Executions[0], program.Arrival{RequestValue: later.requestValue})
			c.sequence(later, step.Body, record.Executions[0])
		default:
			c.method(later, step, record, &call{})
		}
	})
}

func (c *checker) mayBeBusy(index int) bool {
	grain := &c.program.Grains[index]
	return grain.Shared || len(grain.OnActivate) > 0
}

func (c *checker) compareEffects() {
	for effect := range c.trace.Effects {
		if _, ok := c.effects[effect]; !ok {
			c.effects[effect] = bounds{}
		}
	}

	byStep := func(a, b program.Effect) int {
		return cmp.Or(cmp.Compare(a.Step, b.Step), cmp.Compare(a.Place, b.Place))
	}

	for _, effect := range slices.SortedFunc(maps.Keys(c.effects), byStep) {
		expected := c.effects[effect]
		stored := c.trace.Effects[effect]

		switch {
		case stored < expected.least:
			c.violate(nil, "lost write", "expected #%d at least %d times in the %s; found it %d times", effect.Step, expected.least, effect.Place, stored)
		case stored > expected.most:
			c.violate(nil, "extra write", "expected #%d at most %d times in the %s; found it %d times", effect.Step, expected.most, effect.Place, stored)
		}
	}
}
