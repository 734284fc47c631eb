package program

import "slices"

// This file says which programs are valid. The restrictions keep out data races and deadlocks that would be the program's own
// fault, and orders of events that a sequential model cannot know.

// maxLongSleeps keeps all waits of a program well below the default timeout of a call.
const maxLongSleeps = 4

// MaxAbandoningAttempts is how many attempts in a row a transaction makes, if each ends the context of a running call.
const MaxAbandoningAttempts = 3

// scope is what surrounds a step.
type scope struct {
	// thread is the ID of the step that has begun the thread. It is 0 for the program's caller, and negative for hooks.
	thread int
	// waiting lists the grains whose methods wait for the step.
	waiting []int
	// hookOf is the grain whose hook waits for the step, if isInHook is set.
	hookOf   int
	isInHook bool

	outside       bool // the program's caller itself runs the step
	hasTurn       bool // a method or a hook runs the step, and may use its fields
	ownsState     bool // the step may use the txn.State, which a goroutine in a transaction also tries
	readOnly      bool
	inTransaction bool
	hasDeadline   bool
	inGoroutine   bool
	inRetry       bool
	// hasInnerDeadline is set if the deadline was set inside the transaction, so that each attempt has a new one.
	hasInnerDeadline bool
	// holdsShared is set while a shared grain waits for the step. The step must then not wait for another one, not even through a hook.
	holdsShared bool
}

// usage collects how a program uses its grains.
type usage struct {
	program     *Program
	owners      map[int]int // the thread of each grain that is not shared
	calledBack  map[int]bool
	deactivated map[int]bool
	// hookUsesShared has the grains whose hooks wait for a shared grain, and blocksShared those for which a shared grain or a hook waits.
	hookUsesShared, blocksShared map[int]bool
	longSleeps                   int
}

func newUsage(p *Program) *usage {
	return &usage{
		program:        p,
		owners:         map[int]int{},
		calledBack:     map[int]bool{},
		deactivated:    map[int]bool{},
		hookUsesShared: map[int]bool{},
		blocksShared:   map[int]bool{},
	}
}

func hookScope(grain int, isDeactivation bool) scope {
	thread := -1 - 2*grain
	if isDeactivation {
		thread--
	}

	return scope{thread: thread, hasTurn: true, ownsState: true, hookOf: grain, isInHook: true}
}

// inside returns the scope of a step's body.
func (s scope) inside(p *Program, step *Step) scope {
	if step.IsBackground() {
		s = scope{thread: step.ID, inRetry: s.inRetry}
	}

	switch step.Op {
	case Call, Publish, Remind:
		s.waiting = append(slices.Clone(s.waiting), step.Grain)
		s.outside = false
		s.hasTurn = true
		s.ownsState = true
		s.readOnly = step.Form == ReadOnly
		s.holdsShared = s.holdsShared || p.Grains[step.Grain].Shared
	case Transaction:
		s.inTransaction = true
	case WithDeadline:
		s.hasInnerDeadline = s.hasInnerDeadline || s.inTransaction && !s.hasDeadline
		s.hasDeadline = true
	case Retry:
		s.inRetry = true
		s.hasDeadline = step.Has(Hurries)
	case Go:
		ownsState := s.hasTurn && s.inTransaction
		s = s.fork(step)
		s.waiting = nil
		s.ownsState = ownsState
		s.inGoroutine = true
		s.hasDeadline = false
		s.hasInnerDeadline = false
	}

	return s
}

// fork returns the scope of a new thread, which keeps the context but not the turn.
func (s scope) fork(step *Step) scope {
	s.thread = step.ID
	s.outside = false
	s.hasTurn = false
	s.ownsState = false

	return s
}

// allows reports whether a step may stand in this scope, regardless of its body and its target.
func (s scope) allows(step *Step) bool {
	switch {
	case step.Has(Deactivates) && s.hasDeadline:
		return false
	case step.Has(StaysSlow) && (!step.sleepsLong() || !s.hasInnerDeadline || s.inRetry):
		return false
	case (step.Has(Delayed) || step.Has(IfActive)) && s.inRetry:
		return false
	case step.Has(Joins) && s.inTransaction:
		return false
	case s.inGoroutine && (step.Op == WithDeadline || step.Op == Leave || step.Op == Go || step.sleepsLong()):
		return false
	}

	switch step.Op {
	case Add:
		return s.ownsState
	case Read:
		return s.hasTurn
	case Save, Append:
		return s.hasTurn && !s.readOnly
	case Remind:
		return !s.inRetry
	case Leave:
		return s.inTransaction && !s.hasDeadline
	case Retry:
		return s.outside && !s.inTransaction && !s.hasDeadline && !s.inRetry
	}

	return true
}

// needsEmptyBody reports whether a step's body could run beside another execution of itself, or would wait for its own turn.
func (s scope) needsEmptyBody(step *Step) bool {
	if s.inRetry && (step.IsBackground() || step.Op == Go) {
		return true
	}

	return step.Form == ReadOnly && slices.Contains(s.waiting, step.Grain)
}

func (s *Step) sleepsLong() bool { return s.Form == Long || s.Has(Lingers) }

// longSleeps returns how often a step may sleep long.
func (s *Step) longSleeps() int {
	switch {
	case !s.sleepsLong():
		return 0
	case s.Has(StaysSlow):
		return MaxAbandoningAttempts
	}

	return 1
}

// isCalledBack reports whether the step's grain has another method that waits for the step.
func (s scope) isCalledBack() bool {
	last := len(s.waiting) - 1
	return s.hasTurn && last > 0 && slices.Contains(s.waiting[:last], s.waiting[last])
}

// admit reports whether a step fits its scope and the steps that were admitted before. If so, it notes what the step uses.
func (u *usage) admit(s scope, step *Step) bool {
	if !s.allows(step) || u.longSleeps+step.longSleeps() > maxLongSleeps {
		return false
	}
	if u.lacksFields(s, step) {
		return false
	}
	if step.HasTarget() && !u.admitTarget(s, step) {
		return false
	}

	u.longSleeps += step.longSleeps()

	return true
}

// lacksFields reports whether a step needs more of a grain than OnlyStates leaves.
func (u *usage) lacksFields(s scope, step *Step) bool {
	switch {
	case step.Op == Publish:
		return u.program.Grains[step.Grain].OnlyStates
	case step.Op != Save && step.Op != Append:
		return false
	case len(s.waiting) == 0:
		return u.program.Grains[s.hookOf].OnlyStates
	}

	return u.program.Grains[s.waiting[len(s.waiting)-1]].OnlyStates
}

func (u *usage) admitTarget(s scope, step *Step) bool {
	grain := u.program.Grains[step.Grain]
	isAwaited := step.Op == Call && !step.IsBackground()
	if grain.Fragile && !isAwaited {
		return false
	}

	if grain.Shared {
		return step.Op != Remind && !step.Has(Delayed) && step.Op != Leave && !step.Has(Deactivates) && (!isAwaited || u.admitWaitForShared(s, step.Grain))
	}

	blocksShared := u.blocksShared[step.Grain] || s.holdsShared || s.isInHook
	if blocksShared && u.hookUsesShared[step.Grain] {
		return false
	}

	thread := step.ID
	if isAwaited {
		thread = s.thread
	}

	owner, isOwned := u.owners[step.Grain]
	if isOwned && owner != thread {
		return false
	}

	calledBack := u.calledBack[step.Grain] || slices.Contains(s.waiting, step.Grain)
	deactivated := u.deactivated[step.Grain] || step.Has(Deactivates)
	if calledBack && deactivated {
		return false
	}

	u.owners[step.Grain] = thread
	u.calledBack[step.Grain] = calledBack
	u.deactivated[step.Grain] = deactivated
	u.blocksShared[step.Grain] = blocksShared

	return true
}

// admitWaitForShared keeps threads from waiting for each other.
func (u *usage) admitWaitForShared(s scope, grain int) bool {
	if s.holdsShared {
		return slices.Contains(s.waiting, grain)
	}
	if !s.isInHook {
		return true
	}

	if u.program.Grains[s.hookOf].Shared || u.blocksShared[s.hookOf] {
		return false
	}
	u.hookUsesShared[s.hookOf] = true

	return true
}

// IsValid reports whether the model can check the program.
func (p *Program) IsValid() bool {
	u := newUsage(p)
	if !u.admitAll(scope{outside: true}, p.Steps) {
		return false
	}

	for i, grain := range p.Grains {
		if !u.admitAll(hookScope(i, false), grain.OnActivate) || !u.admitAll(hookScope(i, true), grain.OnDeactivate) {
			return false
		}
	}

	return true
}

func (u *usage) admitAll(s scope, steps []Step) bool {
	for i := range steps {
		step := &steps[i]
		if !u.admit(s, step) || !step.hasValidShape() || len(step.Body) > 0 && s.needsEmptyBody(step) {
			return false
		}
		if !u.admitBody(s.inside(u.program, step), step) {
			return false
		}
	}

	return true
}

func (u *usage) admitBody(s scope, step *Step) bool {
	if step.Op != Parallel {
		return u.admitAll(s, step.Body)
	}

	for i := range step.Body {
		if !u.admitAll(s.fork(&step.Body[i]), step.Body[i:i+1]) {
			return false
		}
	}

	return true
}

// hasValidShape checks the steps whose bodies have a fixed form.
func (s *Step) hasValidShape() bool {
	if s.Form == Transactional {
		return len(s.Body) == 1 && s.Body[0].Form == AtomicValue
	}
	if s.Op != Retry {
		return true
	}

	if len(s.Body) == 0 || len(s.Body) > 2 || !slices.Contains(retriedForms, s.Body[0].Form) {
		return false
	}
	if len(s.Body) == 1 {
		return true
	}

	retried, stray := s.Body[0], s.Body[1]
	isOtherCall := stray.Form == Plain && (stray.Grain != retried.Grain || retried.Form != Plain)

	return isOtherCall || stray.Form == Atomic
}

// retriedForms are those of the calls that a retry loop makes.
var retriedForms = []Form{Plain, Reentrant, Transactional}
