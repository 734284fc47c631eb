// Package program defines the programs of the search, and the traces that record their runs. It also generates, prints and
// shrinks programs. It does not import Martinelli.
//
// A program is a tree of steps. Steps that may run concurrently belong to different threads. Each grain belongs to one thread,
// unless it is shared, and the operations on a shared grain commute. A sequential model can therefore check any interleaving.
package program

import (
	"iter"
	"slices"
)

// Program is what a caller outside the grains does, with the hooks of the grains that it reaches.
type Program struct {
	Seed   uint64
	Grains []Grain
	Steps  []Step
}

// Grain describes one grain of a program. Steps name it by its index.
type Grain struct {
	// Shared allows several threads to use the grain.
	Shared bool
	// Fragile makes OnActivate return the error of its steps, at every activation. Other hooks return nil.
	Fragile bool
	// OnlyStates leaves out all fields but the txn.State. Such a grain also has no subscription.
	OnlyStates bool
	// OnActivate and OnDeactivate run at the first activation and the first deactivation.
	OnActivate, OnDeactivate []Step
}

// Step is one operation. A sequence of steps ends at the first error, unless that step has the option IgnoresError.
type Step struct {
	// ID is unique in the program. A step that writes something writes its ID, so each effect can be traced to its cause.
	ID      int
	Op      Op
	Form    Form
	Options Options
	// Grain is the target, if HasTarget reports true.
	Grain int
	Body  []Step
}

// Op says what a step does.
type Op string

// The operations.
const (
	Call         Op = "call"          // calls a method, which runs the body
	Transaction  Op = "transaction"   // runs the body in a transaction
	Add          Op = "add"           // updates the grain's txn.State
	Read         Op = "read"          // reads the grain's txn.State
	Save         Op = "save"          // saves the grain's grains.State
	Append       Op = "append"        // appends a time to the grain's journal
	Count        Op = "count"         // increments a variable
	Publish      Op = "publish"       // publishes an event, whose subscriber runs the body
	Remind       Op = "remind"        // sets a reminder, whose tick runs the body
	StartSaga    Op = "start saga"    // starts a saga, whose only step runs the body
	Pay          Op = "pay"           // passes a reference to a grain, which deposits there and returns the reference
	Fail         Op = "fail"          // returns an error
	Panic        Op = "panic"         // panics
	Sleep        Op = "sleep"         // sleeps, and ignores its context
	WithValues   Op = "with values"   // runs the body with a request value and a plain context value
	WithDeadline Op = "with deadline" // runs the body with a deadline that a long sleep exceeds
	Parallel     Op = "parallel"      // runs the steps of the body with grains.Parallel
	Go           Op = "go"            // runs the body on a goroutine, after the method and its transaction have ended
	Leave        Op = "leave running" // makes a call on a goroutine, and does not wait for its result
	Retry        Op = "retry loop"    // makes the body's first call in the manual's loop; a second step misuses the retry's context
)

// Form selects a variant of an operation.
type Form string

// The forms of Call. The body of a Transactional call is one transaction, whose result the method returns.
const (
	Plain         Form = "plain"
	ReadOnly      Form = "readonly"
	Reentrant     Form = "reentrant"
	Idempotent    Form = "idempotent"
	Transactional Form = "transactional"
	OneWay        Form = "one-way"
	Ordered       Form = "ordered"
	Durable       Form = "durable"
)

// The forms of Transaction.
const (
	Atomic      Form = "Atomic"
	AtomicValue Form = "AtomicValue"
	ReadAtomic  Form = "ReadAtomic"
)

// The forms of Fail. Own errors are those that the package of the grains exports.
const (
	OwnSentinel     Form = "own sentinel"
	OwnStruct       Form = "own struct"
	ForeignSentinel Form = "foreign sentinel"
	ForeignStruct   Form = "foreign struct"
)

// The forms of Pay. The interface Business embeds Account, and the reference is passed as an Account.
const (
	Account  Form = "Account"
	Business Form = "Business"
)

// The forms of Sleep. A long sleep is long only the first time, so that a repetition can succeed, unless it has StaysSlow.
const (
	Short Form = "short"
	Long  Form = "long"
)

// The forms of Leave.
const (
	Running Form = "running" // the call has begun when the step ends, and lasts longer than the transaction
	Racing  Form = "racing"  // the call is short, and races with the end of the transaction
)

// Options is a set of modifiers of a step.
type Options uint16

// The options.
const (
	IgnoresError  Options = 1 << iota // the sequence continues after an error, unless its context or transaction has ended
	LargeArgument                     // the call's argument exceeds the limit
	LargeResult                       // the call's result exceeds the limit
	Deactivates                       // the method deactivates its grain
	Lingers                           // the method ends with a long sleep
	Joins                             // the transaction's function ends by running the goroutines that were started in it
	WithoutCancel                     // the call that is left running uses context.WithoutCancel
	Hurries                           // the first attempt of the retry loop has a deadline
	Cancels                           // the context is cancelled when its time is over, and has no deadline
	StaysSlow                         // the long sleep is long in each attempt of its transaction
	Delayed                           // the durable call is due a moment later
	IfActive                          // the call does not activate its grain
)

var optionNames = []string{
	"ignores error", "large argument", "large result", "deactivates", "lingers", "joins goroutines", "without cancel", "first attempt has deadline",
	"cancels", "stays slow", "delayed", "if active",
}

// Has reports whether the step has an option.
func (s *Step) Has(option Options) bool { return s.Options&option != 0 }

// HasTarget reports whether the field Grain is in use.
func (s *Step) HasTarget() bool {
	return s.Op == Call || s.Op == Publish || s.Op == Remind || s.Op == Leave
}

// IsBackground reports whether silos run the step's body later, while nobody waits for it.
func (s *Step) IsBackground() bool {
	return s.Op == Publish || s.Op == Remind || s.Op == StartSaga || s.Form == OneWay || s.Form == Ordered || s.Form == Durable
}

// New returns a program with copies of the grains and steps, and gives each step an ID.
func New(seed uint64, grains []Grain, steps ...Step) *Program {
	p := (&Program{Seed: seed, Grains: grains, Steps: steps}).clone()

	id := 0
	for step := range p.All() {
		id++
		step.ID = id
	}

	return p
}

// All yields each step of the program, including those of hooks, before the steps of its body.
func (p *Program) All() iter.Seq[*Step] {
	return func(yield func(*Step) bool) {
		for _, sequence := range p.sequences() {
			for i := range *sequence {
				if !yield(&(*sequence)[i]) {
					return
				}
			}
		}
	}
}

// sequences returns all lists of steps, each before those that it contains.
func (p *Program) sequences() []*[]Step {
	all := []*[]Step{&p.Steps}
	for i := range p.Grains {
		all = append(all, &p.Grains[i].OnActivate, &p.Grains[i].OnDeactivate)
	}

	for next := 0; next < len(all); next++ {
		steps := *all[next]
		for i := range steps {
			all = append(all, &steps[i].Body)
		}
	}

	return all
}

func (p *Program) clone() *Program {
	clone := &Program{Seed: p.Seed, Grains: slices.Clone(p.Grains), Steps: cloneSteps(p.Steps)}
	for i := range clone.Grains {
		grain := &clone.Grains[i]
		grain.OnActivate = cloneSteps(grain.OnActivate)
		grain.OnDeactivate = cloneSteps(grain.OnDeactivate)
	}

	return clone
}

func cloneSteps(steps []Step) []Step {
	clones := slices.Clone(steps)
	for i := range clones {
		clones[i].Body = cloneSteps(clones[i].Body)
	}

	return clones
}
