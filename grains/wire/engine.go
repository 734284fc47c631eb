package wire

import (
	"context"
	"fmt"
)

// Engine is the boundary between the packages that applications use (grains, variable, dataflow, txn) and the nodes that do the
// work. Those packages get the Engine of a Place with Of. Silos, clients and devices implement it. This file also has the
// additional interfaces of the engine that a dataflow process runs on, and the types by which callers and hosts describe a
// transaction.

// Engine is the set of services that silos, clients and edge nodes provide to the places on them. Its methods may be called from
// any goroutine. A method that a node cannot serve returns a typed error.
type Engine interface {
	// Call runs c at the single activation of the grain identified by to. It returns the errors of package grains.
	Call(ctx context.Context, to ID, c Invocation) error

	// Mutate applies an operation of the variable's lattice at the nearest replica, and returns when it is logged there. Inside a
	// transaction, the operation is recorded in the transaction instead.
	Mutate(ctx context.Context, variable ID, op []byte) error
	// Read calls use with the variable's state at the nearest replica, or with a copy of it. use must
	// neither keep nor change the object, and must not call the engine.
	Read(ctx context.Context, variable ID, use func(Object)) error
	// Keys returns the sorted keys of the non-empty variables of a family.
	Keys(ctx context.Context, family string) ([]string, error)

	// Follow returns the copy of an operator's output that this node keeps, which is created by the first call. ctx bounds the
	// wait for its first snapshot.
	Follow(ctx context.Context, node string) (Followed, error)

	// Atomic runs an atomic block as a transaction.
	Atomic(ctx context.Context, b Closure) error
	// Outcome returns the outcome of a transaction, or of a call that has ended with an unknown outcome.
	Outcome(ctx context.Context, id BlockID) (Outcome, error)

	// Hosted returns the kind of that name, if it is registered with this node.
	Hosted(name string) (Kind, bool)
}

// Recorder is implemented by the engine of a process's turn, which is one run of the process. It records which elements the
// process has written to each set, so that the next run writes only the difference. Elements are in the encoding of the
// variable's type.
//
// The set and the record are two variables, and a run may be interrupted between their writes. So SetHandle.Assign of package
// variable first records what it is about to add or remove as uncertain, then writes the set, and then records its additions as
// written. A later run removes an uncertain element from the set unless it outputs that element itself.
type Recorder interface {
	// Outputs returns the elements that the process has written to the variable. Uncertain elements may be in the variable
	// although the process no longer outputs them: their write was begun, or is being undone.
	Outputs(ctx context.Context, variable ID) (written, uncertain map[string]struct{}, err error)
	// RecordOutputs changes that record.
	RecordOutputs(ctx context.Context, variable ID, c OutputChange) error
}

// OutputChange describes the changes that a process is about to make, or has made, to a variable.
type OutputChange struct {
	Begun   []string // will be added: uncertain until Written
	Written []string // were added
	Doubted []string // will be removed: uncertain from now on, because a replica may still deliver them
}

// Sharer is implemented by the engine of a process's turn. A process over a family has one run per key. Shared returns a named
// value that these runs share. The first run that asks for the value computes it with make. It is recomputed after a change to a
// view that make has read.
type Sharer interface {
	Shared(ctx context.Context, name string, make func(ctx context.Context, e Engine) (any, error)) (any, error)
}

// Fenced is implemented by the engine of a process's turn. It gives the process a durable record for its key, and lets it call
// grains. All of these operations fail once another silo may run the process for the key.
type Fenced interface {
	// Load returns the record, or nil if there is none. It must be called before Save and Finish.
	Load(ctx context.Context) ([]byte, error)
	Save(ctx context.Context, record []byte) error
	// Finish is like Save, but if it fails, the next Load on this silo saves the record first.
	Finish(ctx context.Context, record []byte) error
	// Caller returns an unrestricted engine. Changes to data that is read through it do not make the process run again.
	Caller() Engine
}

// Stamped is a Followed that can be read with a session token.
type Stamped interface {
	// UseIn is like Use, with a copy that is at least as recent as anything that was read with the token. It may return ErrBehind
	// or ErrReset.
	UseIn(ctx context.Context, s *Session, use func(materialized any)) error
}

// Followed is a node's copy of an operator's output.
type Followed interface {
	// Use calls use with the copy, a *flow.Materialized[any] of the operator's elements, while nothing
	// changes it.
	Use(use func(materialized any))
	// Watch calls changed, from one goroutine at a time, until ctx ends or changed returns false. The first call passes the whole
	// current output as added, and each later call passes one change. added and removed are slices of the operator's element
	// type.
	Watch(ctx context.Context, changed func(added, removed any, reset bool) bool) error
	// Frontier returns which updates the copy contains.
	Frontier() Frontier
}

// Frontier describes which updates of its source a view contains. An ingress is the instance of the source that numbers the
// updates. Ingress identifies one start of that instance, and the view has its updates up to Number. Frontiers with different
// Ingress cannot be compared.
type Frontier struct{ Ingress, Number uint64 }

// Closure is an atomic block as its coordinator sees it.
type Closure struct {
	// Run is the atomic block. It may be called several times, and every call discards the effects of the previous one.
	Run func(ctx context.Context) error
	// Encode encodes the atomic block's return value with the result codec of the method that began the transaction. It returns
	// false if the method's result has another type. A retry of the call is answered with these bytes.
	Encode func(resultCodec any) ([]byte, bool)
	// Restore sets the atomic block's return value from such an encoding.
	Restore func(resultCodec any, b []byte) error
	// ReadOnly means that the transaction must not change anything, and that all its reads of variables are validated.
	ReadOnly bool
	// Plan (see txn.Planned) lists the grain of each call that the transaction will make. It is nil if the transaction has not
	// declared them.
	Plan []ID
	// Reminders is set for a transaction of the framework that uses only the reminders of its own grain. The method that caused
	// it has not begun a transaction itself, and so does not expect other turns to run in the meantime.
	Reminders ReminderAccess
}

// ReminderAccess describes what a transaction does with the reminders and durable calls of its grain.
type ReminderAccess uint8

// The kinds of access. All other transactions have the zero value.
const (
	ListsReminders ReminderAccess = iota + 1
	ChangesReminders
)

// MaxPlan bounds Closure.Plan.
const MaxPlan = 256

// BlockID identifies a transaction for as long as its outcome is kept. It also identifies a call from outside the cluster that
// may begin a transaction.
type BlockID struct{ Client, Seq uint64 }

// IsZero reports whether id is the zero value, which identifies no transaction.
func (id BlockID) IsZero() bool { return id == BlockID{} }

// String formats id as client.sequence, such as "12.345".
func (id BlockID) String() string { return fmt.Sprintf("%d.%d", id.Client, id.Seq) }

// Outcome is the outcome of a transaction.
type Outcome uint8

// The outcomes.
const (
	Committed Outcome = iota + 1 // it took effect, exactly once
	Aborted                      // it had no effect and never will
	Forgotten                    // it ended so long ago that its outcome is no longer known
)

func (o Outcome) String() string {
	switch o {
	case Committed:
		return "committed"
	case Aborted:
		return "aborted"
	case Forgotten:
		return "forgotten"
	}

	return "none"
}

// Block is the transaction that a context carries. Hosts know its concrete type, which has more information.
type Block interface{ BlockID() BlockID }

type transactionKey struct{}

// WithBlock returns a context that carries the transaction b.
func WithBlock(ctx context.Context, b Block) context.Context {
	return &BlockContext{ctx, b}
}

// BlockContext is a context that carries a transaction.
type BlockContext struct {
	context.Context
	Block Block
}

// Value implements context.Context.
func (c *BlockContext) Value(key any) any {
	if _, ok := key.(transactionKey); ok {
		return c.Block
	}
	return c.Context.Value(key)
}

// BlockOf returns the transaction that ctx carries, or nil.
func BlockOf(ctx context.Context) Block {
	b, _ := ctx.Value(transactionKey{}).(Block)
	return b
}

// TurnKey is the key under which the context of a turn has the ID of its grain.
type TurnKey struct{}

// TurnOf returns the grain whose turn ctx belongs to, or the zero ID.
func TurnOf(ctx context.Context) ID {
	id, _ := ctx.Value(TurnKey{}).(ID)
	return id
}
