package model

import (
	"slices"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// This file has rule 4. The steps of a hook are checked in a new frame: without its caller's transaction, deadline and call.

func (c *checker) noteCaller(index int, requestValue string) {
	c.grains[index].requestValues = append(c.grains[index].requestValues, requestValue)
}

// failedActivation returns the error of calls to a grain whose OnActivate has failed.
func (c *checker) failedActivation(index int) (pattern, bool) {
	hook := c.trace.OnActivate[index]
	if hook == nil || hook.Outcome == program.OK || !c.program.Grains[index].Fragile {
		return pattern{}, false
	}

	if hook.Outcome.Has(program.Panicking) {
		return failure(program.NotExecuted | program.MethodPanicked), true
	}

	cause := failure(program.NotExecuted | hook.Outcome).without(program.Unknown | program.HasID | program.NotActive | program.IsForeignStruct)

	return cause.or(hook.Outcome & (program.OneWayInTransaction | program.Aborted)), true
}

// activate checks OnActivate, before the first method of a grain.
func (c *checker) activate(index int) {
	grain := &c.grains[index]
	if grain.isActivated {
		return
	}
	grain.isActivated = true

	hook := c.trace.OnActivate[index]
	if hook == nil {
		c.violate(nil, "OnActivate has not run", "a method of g%d has run without OnActivate", index)
		return
	}

	c.hook(index, c.program.Grains[index].OnActivate, hook, hook.Saw.RequestValue)
}

// deactivate checks OnDeactivate, after a method that has asked for it.
func (c *checker) deactivate(index int, record *program.Record) {
	grain := &c.grains[index]
	if grain.isDeactivated {
		return
	}
	grain.isDeactivated = true

	hook := c.trace.OnDeactivate[index]
	if hook == nil {
		c.violate(record, "OnDeactivate has not run", "expected OnDeactivate of g%d to run", index)
		return
	}

	c.hook(index, c.program.Grains[index].OnDeactivate, hook, "")
}

func (c *checker) hook(index int, steps []program.Step, hook *program.Execution, requestValue string) {
	c.expectArrival(nil, hook, program.Arrival{Grain: index, RequestValue: requestValue})

	hookTurn := &turn{grain: index}
	c.sequence(frame{grain: index, turn: hookTurn, hook: hookTurn, requestValue: requestValue}, steps, hook)
}

// mayActivate reports whether some steps may wait for the activation of a grain, directly or through the hooks of other grains.
// visited has the grains whose hooks have been searched.
func (c *checker) mayActivate(steps []program.Step, index int, visited map[int]bool) bool {
	return slices.ContainsFunc(steps, func(step program.Step) bool {
		if step.IsBackground() {
			return false
		}
		if c.mayActivate(step.Body, index, visited) {
			return true
		}
		if step.Op != program.Call || visited[step.Grain] {
			return false
		}

		visited[step.Grain] = true

		return step.Grain == index || c.mayActivate(c.program.Grains[step.Grain].OnActivate, index, visited)
	})
}

// mayBeAwaitedByHookTransaction reports whether a hook of a grain has a transaction, and may wait for the steps of a frame.
func (c *checker) mayBeAwaitedByHookTransaction(f frame, index int) bool {
	if f.hook == nil {
		return false
	}

	grain := c.program.Grains[index]
	if f.hook.grain == index {
		return hasTransaction(grain.OnActivate) || hasTransaction(grain.OnDeactivate)
	}

	return hasTransaction(grain.OnActivate) && c.mayActivate(grain.OnActivate, f.hook.grain, map[int]bool{})
}

// hasTransaction reports whether some steps run a body in a transaction.
func hasTransaction(steps []program.Step) bool {
	return slices.ContainsFunc(steps, func(step program.Step) bool {
		isTransaction := step.Op == program.Transaction || step.Form == program.Transactional
		return isTransaction || !step.IsBackground() && hasTransaction(step.Body)
	})
}

// remainingHooks checks the activations that no method has followed, and that each hook had a reason to run.
func (c *checker) remainingHooks() {
	for index := range c.grains {
		if c.trace.OnActivate[index] != nil {
			c.activate(index)
		}
	}

	for index, grain := range c.grains {
		hook := c.trace.OnActivate[index]
		if hook != nil && !slices.Contains(grain.requestValues, hook.Saw.RequestValue) {
			c.violate(nil, "OnActivate: wrong request value", "OnActivate of g%d saw the request value %q; its callers have %q",
				index, hook.Saw.RequestValue, grain.requestValues)
		}

		if c.trace.OnDeactivate[index] != nil && !grain.isDeactivated {
			c.violate(nil, "unexpected deactivation", "g%d was deactivated without a reason", index)
		}
	}
}
