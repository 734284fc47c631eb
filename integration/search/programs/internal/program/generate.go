package program

import (
	"math/rand/v2"
	"slices"
)

const maxDepth = 7

// choice is a kind of step, with its usual weight.
type choice struct {
	op     Op
	form   Form
	weight int
}

var choices = []choice{
	{Call, Plain, 24}, {Call, ReadOnly, 6}, {Call, Reentrant, 6}, {Call, Idempotent, 4}, {Call, Transactional, 8}, {Call, OneWay, 4}, {Call, Durable, 5},
	{Transaction, Atomic, 14}, {Transaction, AtomicValue, 6}, {Transaction, ReadAtomic, 3},
	{Add, "", 8}, {Read, "", 3}, {Save, "", 4}, {Append, "", 2}, {Count, "", 4},
	{Publish, "", 3}, {Remind, "", 2}, {StartSaga, "", 1}, {Pay, Account, 1}, {Pay, Business, 2},
	{Fail, OwnSentinel, 2}, {Fail, OwnStruct, 1}, {Fail, ForeignSentinel, 2}, {Fail, ForeignStruct, 1}, {Panic, "", 2},
	{Sleep, Short, 4}, {Sleep, Long, 2}, {WithValues, "", 4}, {WithDeadline, "", 6},
	{Parallel, "", 5}, {Go, "", 5}, {Leave, Running, 2}, {Leave, Racing, 2}, {Retry, "", 16},
}

type generator struct {
	*usage
	random *rand.Rand
	// weights belong to choices. Each program omits some kinds of steps and favours others (swarm testing; Groce et al. 2012).
	weights []int
	// sharing is the percentage of targets that are shared grains.
	sharing int
	// returning is the percentage of targets in transactions that are grains which wait for the step.
	returning int
	budget    int
	lastID    int
}

// Generate returns the program of a seed. It does not choose the omitted operations, so that a search can look past a known bug.
func Generate(seed uint64, omitted []Op) *Program {
	random := rand.New(rand.NewPCG(seed, 0))

	for {
		p := &Program{Seed: seed}
		g := &generator{usage: newUsage(p), random: random, budget: 6 + random.IntN(30)}
		g.sharing = pick(random, 0, 0, 15, 60)
		g.returning = pick(random, 0, 0, 30, 70)
		for _, c := range choices {
			weight := 1 + c.weight*pick(random, 0, 10, 10, 10, 40)
			if slices.Contains(omitted, c.op) {
				weight = 0
			}
			g.weights = append(g.weights, weight)
		}

		for g.budget > 0 {
			p.Steps = append(p.Steps, g.step(scope{outside: true}, 0))
		}
		if p.IsValid() {
			p.drawFields()
			return p
		}
	}
}

// drawFields sets OnlyStates wherever it can, in half of the programs. It has its own random numbers, so it changes no step.
func (p *Program) drawFields() {
	if rand.New(rand.NewPCG(p.Seed, 2)).IntN(2) == 0 {
		return
	}

	for i := range p.Grains {
		p.Grains[i].OnlyStates = true
		if !p.IsValid() {
			p.Grains[i].OnlyStates = false
		}
	}
}

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

func (g *generator) chance(percent int) bool { return g.random.IntN(100) < percent }

func (g *generator) sequence(s scope, depth int) []Step {
	var steps []Step
	for range pick(g.random, 1, 1, 2, 2, 3, 4) {
		if g.budget <= 0 && len(steps) > 0 || depth > maxDepth {
			break
		}
		steps = append(steps, g.step(s, depth))
	}

	return steps
}

func (g *generator) step(s scope, depth int) Step {
	for {
		c := g.choose(s, depth)
		step, ok := g.attempt(s, depth, c.op, c.form)
		if ok {
			return step
		}
	}
}

func (g *generator) choose(s scope, depth int) choice {
	weights := make([]int, len(choices))
	total := 0
	for i, c := range choices {
		weights[i] = g.weights[i] * g.emphasis(s, depth, c)
		total += weights[i]
	}

	drawn := g.random.IntN(total)
	for i, weight := range weights {
		drawn -= weight
		if drawn < 0 {
			return choices[i]
		}
	}

	panic("the weights do not add up")
}

// emphasis favours the steps that matter in a scope.
func (g *generator) emphasis(s scope, depth int, c choice) int {
	usesState := c.op == Add || c.op == Read
	nests := c.op == Call || c.op == Transaction || c.op == Parallel || c.op == WithDeadline || c.op == WithValues || c.op == Retry

	switch {
	case nests && g.budget <= 0:
		return 1
	case usesState && !s.inTransaction:
		return 1
	case c.op == Sleep && s.isCalledBack(): // only a sleep shows that two turns overlap
		return 200
	case usesState, c.form == Long && s.hasDeadline:
		return 60
	case g.returning > 0 && s.inTransaction && s.hasTurn && (c.op == Parallel || c.op == WithDeadline):
		return 40
	case depth == 0 && !nests, c.op == Transaction && s.inTransaction:
		return 3
	}

	return 10
}

// attempt generates a step of one kind, and reports false if it does not fit.
func (g *generator) attempt(s scope, depth int, op Op, form Form) (Step, bool) {
	step := Step{ID: g.lastID + 1, Op: op, Form: form}
	if form == OneWay && step.ID%2 == 0 { // The two forms are allowed in the same places, and share a weight.
		step.Form = Ordered
	}
	step.Options = g.options(s, &step, depth)
	if !s.allows(&step) {
		return step, false
	}

	known := len(g.program.Grains)
	if step.HasTarget() {
		step.Grain = g.target(s)
	}
	if !g.admit(s, &step) {
		g.program.Grains = g.program.Grains[:known]
		return step, false
	}

	g.lastID++
	g.budget--
	if len(g.program.Grains) > known {
		g.addHooks(&step, depth)
	}
	if !s.needsEmptyBody(&step) {
		step.Body = g.body(s.inside(g.program, &step), depth+1, &step)
	}

	return step, true
}

func (g *generator) options(s scope, step *Step, depth int) Options {
	var options Options
	offer := func(option Options, applies bool, percent int) {
		if applies && g.chance(percent) {
			options |= option
		}
	}

	isAwaited := step.Op == Call && !step.IsBackground()
	offer(IgnoresError, step.Op != Fail && step.Op != Panic, 35)
	offer(IgnoresError, step.Op != Fail && step.Op != Panic && depth == 0, 90)
	offer(IgnoresError, step.Op == WithDeadline && s.inTransaction, 50)
	offer(LargeArgument, step.Op == Call, 2)
	offer(LargeResult, isAwaited && step.Form != Transactional, 2)
	offer(Deactivates, step.Op == Call, 10)
	offer(Lingers, isAwaited, 6)
	offer(Lingers, isAwaited && s.hasInnerDeadline, 30)
	offer(Joins, step.Op == Transaction, 25)
	offer(WithoutCancel, step.Op == Leave, 50)
	offer(Hurries, step.Op == Retry, 70)
	offer(Cancels, step.Op == WithDeadline, 40)
	offer(StaysSlow, s.hasInnerDeadline && (step.Form == Long || options&Lingers != 0), 50)
	offer(Delayed, step.Form == Durable, 30)
	offer(IfActive, isAwaited && options&Deactivates == 0, 6)

	return options
}

// target returns a grain that waits for the step, a shared grain, a grain that the thread has used before, or a new one.
func (g *generator) target(s scope) int {
	callers := s.waiting
	if s.hasTurn && len(callers) > 0 {
		callers = callers[:len(callers)-1] // a grain's call of itself is never remote
	}
	if s.inTransaction && len(callers) > 0 && g.chance(g.returning) {
		return pick(g.random, callers...)
	}

	isShared := g.chance(g.sharing)

	var candidates []int
	for i, grain := range g.program.Grains {
		owner, isOwned := g.owners[i]
		isOwn := isOwned && owner == s.thread && (!slices.Contains(s.waiting, i) || g.chance(25))
		if isShared && grain.Shared || !isShared && isOwn {
			candidates = append(candidates, i)
		}
	}

	if len(candidates) > 1 && isShared || len(candidates) > 0 && g.chance(60) {
		return pick(g.random, candidates...)
	}

	g.program.Grains = append(g.program.Grains, Grain{Shared: isShared})

	return len(g.program.Grains) - 1
}

// addHooks may give hooks to the grain that a step is the first to use.
func (g *generator) addHooks(step *Step, depth int) {
	if g.budget > 0 && g.chance(20) {
		g.program.Grains[step.Grain].Fragile = step.Op == Call && !step.IsBackground() && g.chance(50)
		steps := g.sequence(hookScope(step.Grain, false), depth+2)
		g.program.Grains[step.Grain].OnActivate = steps
	}

	if step.Has(Deactivates) && g.chance(80) {
		steps := g.sequence(hookScope(step.Grain, true), depth+2)
		g.program.Grains[step.Grain].OnDeactivate = steps
	}
}

func (g *generator) body(s scope, depth int, step *Step) []Step {
	switch step.Op {
	case Call:
		if step.Form == Transactional {
			return []Step{g.stepOf(s, depth, Transaction, AtomicValue)}
		}
		return g.sequence(s, depth)
	case Transaction, Publish, Remind, StartSaga, WithValues, WithDeadline, Go:
		return g.sequence(s, depth)
	case Parallel:
		return g.branches(s, depth)
	case Retry:
		return g.retried(s, depth)
	}

	return nil
}

// stepOf generates a step of a kind that the scope allows.
func (g *generator) stepOf(s scope, depth int, op Op, form Form) Step {
	for {
		step, ok := g.attempt(s, depth, op, form)
		if ok {
			return step
		}
	}
}

func (g *generator) branches(s scope, depth int) []Step {
	if depth > maxDepth {
		return nil
	}

	var steps []Step
	for range 2 + g.random.IntN(2) {
		steps = append(steps, g.step(s.fork(&Step{ID: g.lastID + 1}), depth))
	}

	return steps
}

func (g *generator) retried(s scope, depth int) []Step {
	steps := []Step{g.stepOf(s, depth, Call, pick(g.random, retriedForms...))}
	if g.longSleeps < maxLongSleeps && !steps[0].Has(Lingers) && g.chance(50) {
		steps[0].Options |= Lingers
		g.longSleeps++
	}

	switch g.random.IntN(6) {
	case 0:
		steps = append(steps, g.stepOf(s, maxDepth, Call, Plain))
	case 1:
		steps = append(steps, g.stepOf(s, maxDepth, Transaction, Atomic))
	}

	return steps
}
