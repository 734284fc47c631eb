package program

import (
	"fmt"
	"strings"
)

// Placement says where a program's caller and grains are.
type Placement string

// The placements.
const (
	SameSilo   Placement = "on the caller's silo"
	OtherSilos Placement = "on other silos"
	FromClient Placement = "from a client"
)

// Placements lists all placements. Each program runs in each of them.
var Placements = []Placement{SameSilo, OtherSilos, FromClient}

// Trace is what happened in one run of a program.
type Trace struct {
	Placement Placement
	Main      *Execution
	// OnActivate and OnDeactivate have the hooks that have run, by the index of their grain.
	OnActivate, OnDeactivate map[int]*Execution
	// Effects counts what was stored when all work had ended.
	Effects map[Effect]int
	// Problems lists what the interpreter has noticed by itself, such as a hang.
	Problems []string
}

// Execution is one run of a sequence of steps: a method, a hook, a goroutine, or an attempt of a transaction or a retry loop.
type Execution struct {
	Saw     Arrival
	Records []*Record
	Result
	// Joined is set for a goroutine that ran before the function of its transaction returned.
	Joined bool
}

// Arrival is what a method or a hook has received.
type Arrival struct {
	Grain                    int
	RequestValue, PlainValue string
	// ZoneOffset is that of the time in the argument, in seconds.
	ZoneOffset int
	// AtDeadline is set if the body began at the deadline, or later.
	AtDeadline bool
}

// Record is what happened at one step.
type Record struct {
	Step int
	// Late is set if the deadline had passed before the step began.
	Late bool
	Result
	// Value describes what the step returned besides its error.
	Value string
	// Interleaved is set for a transaction if another turn of its grain ran while it committed.
	Interleaved bool
	// Executions has the runs of the step's body.
	Executions []*Execution
}

// Result says how a step or an execution has ended.
type Result struct {
	Done    bool
	Outcome Outcome
	Text    string
	// Expired is set if the deadline had passed by the end, or was about to.
	Expired bool
	// Overdue is set if the end came after the deadline. At the same instant, an answer may win against a cancellation.
	Overdue bool
}

// Effect is a stored trace of a step.
type Effect struct {
	Step  int
	Place string
}

// Places of effects that belong to no grain of the program.
const (
	InVariable = "variable"
)

// InState names a grain's txn.State as the place of an effect.
func InState(grain int) string { return fmt.Sprintf("txn.State of g%d", grain) }

// InSavedState names a grain's grains.State as the place of an effect.
func InSavedState(grain int) string { return fmt.Sprintf("grains.State of g%d", grain) }

// InJournal names a grain's journal as the place of an effect, with the offset of the time zone that Fold has seen.
func InJournal(grain, zoneOffset int) string {
	return fmt.Sprintf("journal of g%d, at UTC%+d s", grain, zoneOffset)
}

// ReplyValue is the Value of a call or a transaction that has returned the reply of a step.
func ReplyValue(step, zoneOffset int) string {
	return fmt.Sprintf("reply of #%d at UTC%+d s", step, zoneOffset)
}

// RequestValue is the request value that a WithValues step sets.
func RequestValue(step int) string { return fmt.Sprintf("value of #%d", step) }

// Values of steps.
const (
	// Overlapped is the Value of a Sleep during which another turn of its grain ran.
	Overlapped = "another turn ran meanwhile"
	// StillRunning is the Value of a Leave whose call has begun, and waits for the end of the transaction.
	StillRunning = "still running"
)

// Outcome is the set of errors that an error matches. It is OK for nil.
type Outcome uint32

// OK is the outcome of a step that has succeeded.
const OK Outcome = 0

// The elements of an Outcome.
const (
	Failed Outcome = 1 << iota // any error
	IsOwnSentinel
	IsOwnStruct
	IsForeignSentinel
	IsForeignStruct
	ContextEnded // context.Canceled or context.DeadlineExceeded
	NotExecuted
	Unknown
	HasID // txn.IDOf finds an id
	InDoubt
	Aborted
	UnfinishedCall
	ReplyLost
	WrongRetry
	ReadOnlyViolated
	NoTransaction
	SaveInTransaction
	OneWayInTransaction
	TurnOver
	TooLarge
	Cycle
	NotActive
	MethodPanicked
	Panicking       // the step did not return, because a Panic step has run
	RuntimePanicked // the step did not return, because other code has panicked
)

var outcomeNames = []string{
	"error", "own sentinel", "own struct", "sql.ErrNoRows", "*fs.PathError", "context ended", "ErrNotExecuted", "ErrUnknown", "txn.IDOf", "InDoubt",
	"ErrAborted", "ErrUnfinishedCall", "ErrReplyLost", "ErrWrongRetry", "ErrReadOnly", "ErrNoBlock", "ErrSaveInBlock", "ErrOneWayInBlock",
	"ErrTurnOver", "ErrTooLarge", "ErrCycle", "ErrNotActive", "ErrPanic", "panic", "panic of the runtime",
}

// Has reports whether the outcome has any of the given elements.
func (o Outcome) Has(elements Outcome) bool { return o&elements != 0 }

// String lists the elements.
func (o Outcome) String() string {
	switch o {
	case OK:
		return "nil"
	case Failed:
		return "an error that matches nothing"
	}

	return strings.Join(namesOf(uint32(o&^Failed), outcomeNames), " + ")
}

func namesOf(set uint32, names []string) []string {
	var present []string
	for bit, name := range names {
		if set&(1<<bit) != 0 {
			present = append(present, name)
		}
	}

	return present
}
