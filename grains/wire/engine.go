package wire

import (
	"context"
	"fmt"
)

// Engine is the boundary between the packages that applications use (grains, variable, dataflow, txn) and the nodes that do
// the work. Those packages get the Engine of a Place with Of. Silos, clients and devices implement it. This file also has
// the further interfaces of the engine that a dataflow process runs on, and the types by which callers and hosts describe an
// atomic block.

// Engine is what silos, clients and edge nodes do for the places on them. Its methods may be called from
// any goroutine. A method that a node cannot serve returns a typed error.
type Engine interface {
	// Call runs c at the one activation of the grain to. Its errors are those of package grains.
	Call(ctx context.Context, to ID, c Invocation) error

	// Mutate applies an operation of the variable's lattice at the nearest replica, and returns when it
	// is logged there. Inside an atomic block the operation is recorded in the block instead.
	Mutate(ctx context.Context, variable ID, op []byte) error
	// Read calls use with the variable's state at the nearest replica, or with a copy of it. use must
	// neither keep nor change the object, and must not call the engine.
	Read(ctx context.Context, variable ID, use func(Object)) error
	// Keys returns the keys of a family that hold anything, sorted.
	Keys(ctx context.Context, family string) ([]string, error)

	// Follow returns the copy of an operator's output that this node keeps, which is made at the first
	// call. ctx bounds the wait for its first snapshot.
	Follow(ctx context.Context, node string) (Followed, error)

	// Atomic runs an atomic block.
	Atomic(ctx context.Context, b Closure) error
	// Outcome asks what became of an atomic block, or of a call whose fate is unknown.
	Outcome(ctx context.Context, id BlockID) (Outcome, error)

	// Hosted returns the kind of that name, if this node was given it.
	Hosted(name string) (Kind, bool)
}

// Recorder is implemented by the engine of a process's turn, which is one run of the process. It records which elements the
// process has written to each set, so that the next run writes only the difference. Elements are in the encoding of the
// variable's type.
//
// The set and the record are two variables, and a run may be cut off between their writes. So SetHandle.Assign of package
// variable first records what it is about to add or remove as doubtful, then writes the set, and then records its additions
// as written. A later run removes a doubtful element from the set unless it outputs that element itself.
type Recorder interface {
	// Outputs returns the elements that the process has written to the variable. Doubtful elements may be in the variable
	// although the process no longer outputs them: their write was begun, or is being taken back.
	Outputs(ctx context.Context, variable ID) (written, doubtful map[string]struct{}, err error)
	// RecordOutputs changes that record.
	RecordOutputs(ctx context.Context, variable ID, c OutputChange) error
}

// OutputChange is what a process is about to do, or has done, to a variable.
type OutputChange struct {
	Begun   []string // will be added: doubtful until Written
	Written []string // were added
	Doubted []string // will be taken back: doubtful from now on, because a replica may still bring them
}

// Sharer is implemented by the engine of a process's turn. A process over a family has a run for each key. Shared returns
// the value of a name, which these runs share. The first that asks computes it with make, and again after a view that make
// has read has changed.
type Sharer interface {
	Shared(ctx context.Context, name string, make func(ctx context.Context, e Engine) (any, error)) (any, error)
}

// Fenced is implemented by the engine of a process's turn. It gives the process a durable record for its key, and lets it
// call grains. All of that fails once another silo may run the process for the key.
type Fenced interface {
	// Load returns the record, nil if there is none. It comes before Save and Finish.
	Load(ctx context.Context) ([]byte, error)
	Save(ctx context.Context, record []byte) error
	// Finish is Save. If that fails, the next Load on this silo saves the record first.
	Finish(ctx context.Context, record []byte) error
	// Caller returns an engine that can do everything. Changes of what is read through it do not make the process run again.
	Caller() Engine
}

// Stamped is a Followed that can be read with a session token.
type Stamped interface {
	// UseIn is Use of a copy that is not behind what was read with the token. Errors: ErrBehind and ErrReset.
	UseIn(ctx context.Context, s *Session, use func(materialized any)) error
}

// Followed is a node's copy of an operator's output.
type Followed interface {
	// Use calls use with the copy, a *flow.Materialized[any] of the operator's elements, while nothing
	// changes it.
	Use(use func(materialized any))
	// Watch calls changed, from one goroutine at a time, with the whole present output as born and then
	// with each change, until ctx ends or changed returns false. Elements are of the operator's type:
	// slices of it in an any.
	Watch(ctx context.Context, changed func(born, died any, reset bool) bool) error
	// Frontier says how far the copy has come.
	Frontier() Frontier
}

// Frontier says which updates of its source a view contains. An ingress is the instance of the source that numbers the
// updates. Ingress identifies one start of it, and the view has its updates up to Number. Frontiers with different Ingress
// cannot be compared.
type Frontier struct{ Ingress, Number uint64 }

// Closure is an atomic block as its coordinator sees it.
type Closure struct {
	// Run is the block. It may be called several times; every call discards what the last one did.
	Run func(ctx context.Context) error
	// Encode encodes the block's value with the result codec of the method that began the block. It returns false if the
	// method's result has another type. A retry of the call is answered with these bytes.
	Encode func(resultCodec any) ([]byte, bool)
	// Restore sets the block's value from such an encoding.
	Restore func(resultCodec any, b []byte) error
	// ReadOnly says that the block may change nothing, and that all its reads of variables are validated.
	ReadOnly bool
	// Plan lists the grain of each call that the block will make. It is nil if the block has not declared them.
	Plan []ID
	// Reminders is set for a block of the framework that uses only the reminders of its own grain. The method that has caused it has
	// begun no transaction itself, and so does not expect other turns to run meanwhile.
	Reminders ReminderAccess
}

// ReminderAccess says what a block does with the reminders and durable calls of its grain.
type ReminderAccess uint8

// The kinds of access. The zero value is that of all other blocks.
const (
	ListsReminders ReminderAccess = iota + 1
	ChangesReminders
)

// MaxPlan bounds Closure.Plan.
const MaxPlan = 256

// BlockID names an atomic block for as long as its outcome is kept, and a call from outside that may
// begin one.
type BlockID struct{ Client, Seq uint64 }

// IsZero says whether id names nothing.
func (id BlockID) IsZero() bool { return id == BlockID{} }

// String is client.sequence, "12.345".
func (id BlockID) String() string { return fmt.Sprintf("%d.%d", id.Client, id.Seq) }

// Outcome is what became of an atomic block.
type Outcome uint8

// The outcomes.
const (
	Committed Outcome = iota + 1 // its effects are there, once
	Aborted                      // it had no effect and never will
	Forgotten                    // it ended too long ago to know how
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

// Block is the atomic block that a context carries; hosts know more of it.
type Block interface{ BlockID() BlockID }

type blockKey struct{}

// WithBlock returns a context inside of b.
func WithBlock(ctx context.Context, b Block) context.Context {
	return &BlockContext{ctx, b}
}

// BlockContext is a context inside of a block.
type BlockContext struct {
	context.Context
	Block Block
}

// Value implements context.Context.
func (c *BlockContext) Value(key any) any {
	if _, ok := key.(blockKey); ok {
		return c.Block
	}
	return c.Context.Value(key)
}

// BlockOf returns the block that ctx is inside of, nil for none.
func BlockOf(ctx context.Context) Block {
	b, _ := ctx.Value(blockKey{}).(Block)
	return b
}

// TurnKey is the key under which the context of a turn has the ID of its grain.
type TurnKey struct{}

// TurnOf returns the grain in whose turn ctx is, zero for none.
func TurnOf(ctx context.Context) ID {
	id, _ := ctx.Value(TurnKey{}).(ID)
	return id
}
