package faults

import (
	"fmt"
	"os"
	"slices"
	"sync/atomic"
)

// Fault names a check that is switched off.
type Fault string

// The faults.
const (
	None      Fault = ""
	Lease     Fault = "lease"     // turns begin, continue and reply without a lease
	Epoch     Fault = "epoch"     // fencing tokens that are older than the newest one seen are accepted
	Ownership Fault = "ownership" // a silo runs calls of grains that it does not own
	Wait      Fault = "wait"      // a silo is removed before its lease is certain to have expired
	Reads     Fault = "reads"     // states that a transaction has only read, in the turn that began it, are not validated
	Outcome   Fault = "outcome"   // a transaction whose outcome is queried is reported as aborted, without logging the abort
	Versions  Fault = "versions"  // a transaction that reads a state twice loads it again, validates the first version and changes the second
	Order     Fault = "order"     // a transaction's operations on variables observe a replica, and not the transactions committed before it
	Turn      Fault = "turn"      // a turn is released when its transaction is submitted, whatever the method and the transaction do
)

// The faults for which only the simulator has a checker.
const (
	ProcessInputs Fault = "process-inputs" // a process reads variables without catching up with what it has read before
	ProcessViews  Fault = "process-views"  // likewise for views
	ProcessWrites Fault = "process-writes" // replicas accept the writes of a silo that has lost the process
	Cause         Fault = "cause"          // background work reads any replica, even one that lacks the transaction that caused the work
	OwnCommit     Fault = "own-commit"     // a node whose nearest replica lacks its commit tries no other
	StepDown      Fault = "step-down"      // a leader that the other silos cannot reach stays the leader
	Permits       Fault = "permits"        // a saga's limiter never asks a run whether it still needs its permit
)

// TakeBack lets a method continue without reacquiring the turn that it has temporarily released. It is listed in both [Simulated]
// and [Rules].
const TakeBack Fault = "take-back"

// Simulated lists the faults for which the simulator has a checker, and the chaos tests have none.
var Simulated = []Fault{ProcessInputs, ProcessViews, ProcessWrites, Cause, OwnCommit, StepDown, Permits, TakeBack}

// The faults that break a rule of the programming model. The tests that generate and check programs find them.
const (
	Location   Fault = "location"   // a local call is not made like a remote one, although grainc's lock file asks for that
	Reference  Fault = "reference"  // a reference to a grain is sent without its kind
	Hook       Fault = "hook"       // OnActivate runs in the transaction of its first caller
	Lifetime   Fault = "lifetime"   // a call may join a transaction that has finished
	Unfinished Fault = "unfinished" // a transaction commits while one of its calls is still running
	Retry      Fault = "retry"      // an error matches ErrAborted although its call has committed a transaction
)

// Rules lists the faults that break a rule of the programming model.
var Rules = []Fault{Location, Reference, Hook, Lifetime, Unfinished, Retry, TakeBack}

// The faults that lose or hide variables when silos join or leave. The simulator of the variable engine finds them.
const (
	Marks      Fault = "marks"       // a silo keeps a committed delta only if it is a replica in its own version of the membership
	Handover   Fault = "handover"    // a silo leaves before it has handed its variables over
	AskKeepers Fault = "ask-keepers" // a new replica without an earlier replica does not ask the other silos that keep variables
	Frozen     Fault = "frozen"      // a leaving silo in its last (frozen) phase accepts the variables of other silos
)

// Moves lists the faults that lose or hide variables when silos join or leave.
var Moves = []Fault{Marks, Handover, AskKeepers, Frozen}

// All lists the faults that the simulator of whole clusters finds.
var All = append([]Fault{Lease, Epoch, Ownership, Wait, Reads, Outcome, Versions, Order, Turn}, Simulated...)

var activeFault atomic.Value // Fault

// Variable is the environment variable that must be set to Consent before a check can be switched off.
const (
	Variable = "MARTINELLI_FAULTS"
	Consent  = "data may be lost"
)

// Set switches a check off for the rest of the process's life. None switches no check off. Silos and clients that were started
// earlier may keep performing the check.
func Set(f Fault) error {
	if f != None && !Compiled {
		return fmt.Errorf("fault %q: this build cannot switch safety checks off: build it with -tags faults", f)
	}
	if f != None && os.Getenv(Variable) != Consent {
		return fmt.Errorf("fault %q: it makes a silo lose data: set %s to %q in the environment of a program that looks for that", f, Variable, Consent)
	}
	if known := slices.Concat(All, Rules, Moves); f != None && !slices.Contains(known, f) {
		return fmt.Errorf("no fault %q: there are %v", f, known)
	}

	activeFault.Store(f)
	return nil
}

// Is reports whether a check is switched off.
func Is(f Fault) bool { return Compiled && f != None && activeFault.Load() == any(f) }

// Switch is on if Set has switched this check off.
func (f Fault) Switch() Switch { return Switch(Is(f)) }
