package engine

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file defines the Engine, and its entry point, the Door. Both run on the goroutine of the application's code. Outside a
// transaction, the Engine forwards a read or a change of a variable directly. Inside a transaction, a change becomes an operation
// of the transaction's current attempt (link.Branch), and a read sees the transaction's earlier changes. transaction_reads.go
// handles validated reads, latest.go the reads that must include all earlier commits, and keys.go the keys of a family.

// Variables is the component of a silo or a client that serves variables. On a silo, it is the host of the replicas.
type Variables interface {
	Mutate(ctx context.Context, variable wire.ID, op []byte) error
	// Prepare adds to an operation what it observes of the variable, such as the additions that a removal removes. It reads a
	// replica that has applied the ledger up to the position after. It also returns the position that the replica had actually
	// applied.
	Prepare(ctx context.Context, variable wire.ID, op []byte, after uint64) (prepared []byte, at uint64, err error)
	// Committed records that a transaction has changed a variable, at position pos of the ledger.
	Committed(variable wire.ID, pos uint64)
	Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error
	// ReadAt is Read at a replica that has applied the ledger up to the position after. It returns the position that the replica
	// had actually applied.
	ReadAt(ctx context.Context, variable wire.ID, after uint64, use func(wire.Object)) (at uint64, err error)
	Keys(ctx context.Context, family string) ([]string, error)
}

// Flows is the component of a silo or a client that serves views.
type Flows interface {
	Follow(ctx context.Context, node string) (wire.Followed, error)
}

// Engine serves the code of a silo or a client that runs outside any grain. Each of its components must be set before the first
// call.
type Engine struct {
	// Route executes a call, either locally or at the silo that owns the grain. callID is the id of the call, and retry reports
	// whether the call has been sent before.
	Route     func(ctx context.Context, to wire.ID, c wire.Invocation, callID wire.BlockID, retry bool) error
	Variables Variables
	Flows     Flows
	Blocks    *txnhost.Coordinator
	Kinds     map[string]wire.Kind
	Observers wire.ObserverHost
	// Outgoing interceptors run around every call that this engine makes.
	Outgoing []wire.Interceptor
	// Log stores the events of streams. It is nil on clients.
	Log wire.EventLog
	// Deleter deletes variables. It is nil on clients.
	Deleter wire.VariableDeleter
	// Revoker ends the sessions of a principal's clients and devices. It is nil on clients.
	Revoker wire.Revoker
	// Accounts deletes accounts. It is nil on clients.
	Accounts wire.AccountDeleter
	// Files serves the file stores. It is nil on clients, and if there are no file stores.
	Files seam.Host
	// MaxMessage is the MaxMessage of the silo's or client's Config.
	MaxMessage int
	// Untrusted reports whether the engine serves a client or a device behind package gateway. Such a caller may list the keys of
	// variables that it is not allowed to read. See Keys.
	Untrusted bool

	retries calling.Retries
}

// MaxChange returns the size limit of one change, for wire.MaxChangeOf.
func (e *Engine) MaxChange() int { return e.MaxMessage }

// Events returns the log of streams' events; see wire.EventsOf.
func (e *Engine) Events() wire.EventLog { return e.Log }

// Call implements wire.Engine. A call from outside any grain gets an id, by which its outcome can be queried if it begins a
// transaction.
func (e *Engine) Call(ctx context.Context, target wire.ID, c wire.Invocation) error {
	if len(e.Outgoing) > 0 {
		return wire.InterceptOutgoing(ctx, e.Outgoing, e, wire.TurnOf(ctx), target, c,
			func(ctx context.Context, e wire.Engine, target wire.ID, c wire.Invocation) error {
				return e.(*Engine).call(ctx, target, c)
			})
	}

	return e.call(ctx, target, c)
}

func (e *Engine) call(ctx context.Context, target wire.ID, c wire.Invocation) error {
	_, info := wire.Describe(c)
	if info.OneWay { // A one-way call has no id, and cannot be retried.
		return e.Route(ctx, target, c, wire.BlockID{}, false)
	}

	// Resolve returns the id of the earlier call that ctx asks to retry, or zero for a new call.
	callID, err := e.retries.Resolve(ctx, e, target, c)
	if err != nil {
		return err
	}
	traits := *info
	if !calling.HasID(ctx, traits) {
		return e.Route(ctx, target, c, wire.BlockID{}, false)
	}

	retry := !callID.IsZero()
	earlier := calling.Known // an earlier attempt may have run, and the application knows that
	if !retry {
		callID = e.Blocks.NextCall(ctx)
		earlier = calling.None
	}

	err = e.Route(calling.WithID(ctx, traits, callID), target, c, callID, retry)
	if innerCallErr, ok := err.(*grainhost.PartError); ok { // a grain's method has made this call, as a part of its own call
		// PartFailed keeps an id in the error from being used for a retry. Settle releases callID, so that the ledger may forget
		// its outcome, unless the error tells the application to query it.
		e.retries.PartFailed(innerCallErr.Err)
		earlier.Settle(e.Blocks, callID, innerCallErr.Err)
		return innerCallErr.Err
	}

	// Judge turns a "not executed" error into wire.ErrUnknown if an earlier attempt may have run. Settle remembers the id in the
	// error for a later retry, or else releases callID.
	err = earlier.Judge(err, target, c, callID)
	return e.retries.Settle(ctx, e, e.Blocks, earlier, target, c, callID, err)
}

// Mutate implements wire.Engine. Inside a transaction, the operation becomes part of that transaction.
func (e *Engine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	branch := link.BranchOf(wire.BlockOf(ctx))
	if branch == nil {
		wire.RecordChange(ctx)
		return e.Variables.Mutate(ctx, variable, op)
	}

	if err := branch.Begin(); err != nil {
		return fmt.Errorf("variable %v: %w", variable, err)
	}
	operation, err := e.Prepare(ctx, variable, op)
	if err == nil {
		err = branch.Operate(operation) // records it in the transaction
	}
	return branch.End(err)
}

// Prepare turns op into an operation of the transaction that ctx belongs to.
func (e *Engine) Prepare(ctx context.Context, variable wire.ID, op []byte) (commit.Operation, error) {
	branch := link.BranchOf(wire.BlockOf(ctx))
	if branch.Mode&link.ModeReadOnly != 0 {
		return commit.Operation{}, fmt.Errorf("variable %v: %w", variable, link.ErrReadsOnly)
	}

	prepared, position, err := e.Variables.Prepare(ctx, variable, op, branch.After)
	if err != nil {
		return commit.Operation{}, err
	}

	return branch.Changed(commit.Operation{Variable: variable, Op: prepared, At: position}), nil
}

// Read implements wire.Engine. A transaction sees its own changes.
func (e *Engine) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	branch := link.BranchOf(wire.BlockOf(ctx))
	validate, err := needsValidation(ctx, branch)
	if validate && !wire.ConsistencyOf(ctx).Validated { // the replica must also know that the read is validated
		ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true })
	}
	switch {
	case err != nil:
		return fmt.Errorf("variable %v: %w", variable, err)
	case branch == nil || !e.Blocks.Late(): // Late reports whether all silos can make a transaction observe the earlier ones
		return e.Variables.Read(ctx, variable, use)
	case branch.Copies != nil && wire.ConsistencyOf(ctx).Tail == nil:
		return e.readCopy(ctx, branch, variable, use)
	}

	var position uint64
	if !validate && e.needsLatest(ctx, variable) { // A validated read that misses a commit fails validation.
		position, err = e.readLatest(ctx, branch, variable, use)
	} else {
		position, err = e.readWithChanges(ctx, e.Variables.ReadAt, branch, variable, branch.After, use)
	}
	if err != nil {
		return err
	}

	branch.Read(variable, position)
	if validate {
		branch.Check(commit.Check{Variable: variable, At: position})
	}
	return nil
}

// readFunc reads a replica, as Variables.ReadAt does.
type readFunc func(ctx context.Context, variable wire.ID, after uint64, use func(wire.Object)) (at uint64, err error)

// readWithChanges reads a variable as the transaction has changed it. after and position are ledger positions, as in
// Variables.ReadAt.
func (e *Engine) readWithChanges(ctx context.Context, read readFunc, branch *link.Branch,
	variable wire.ID, after uint64, use func(wire.Object)) (position uint64, err error) {
	if err := branch.Fetch(ctx, variable); err != nil {
		return 0, err
	}

	return e.readAndApply(ctx, read, variable, branch.Changes(variable), after, use)
}

// readAndApply reads a variable, and applies changes to the state that it has read.
func (e *Engine) readAndApply(ctx context.Context, read readFunc, variable wire.ID,
	changes [][]byte, after uint64, use func(wire.Object)) (position uint64, err error) {
	if len(changes) > 0 { // read the whole state: a replica's answer to a partial read (see wire.WithQuestion) would lack the changes
		ctx = wire.WithQuestion(ctx, nil)
	}

	var applyErr error

	// Passing a position above 0 tells the replica that the caller needs the position that it reports.
	position, err = read(ctx, variable, max(after, 1), func(o wire.Object) {
		if len(changes) > 0 {
			if l, ok := e.Kinds[variable.Kind()].Variable().Lattice.(wire.LateLattice); ok {
				o, applyErr = l.With(o, changes)
				if applyErr != nil {
					return
				}
			}
		}

		use(o)
	})
	if err == nil && applyErr != nil {
		err = fmt.Errorf("variable %s: applying the transaction's own changes: %w", variable, applyErr)
	}

	return position, err
}

// Follow implements wire.Engine. It returns an up-to-date local copy of the view whose name is node.
func (e *Engine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	return e.Flows.Follow(ctx, node)
}

// Atomic implements wire.Engine.
func (e *Engine) Atomic(ctx context.Context, c wire.Closure) error {
	err := e.Blocks.Atomic(ctx, c, nil)
	e.retries.TransactionFailed(err)
	return err
}

// Outcome implements wire.Engine.
func (e *Engine) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	return e.Blocks.Outcome(ctx, id)
}

// Hosted implements wire.Engine.
func (e *Engine) Hosted(name string) (wire.Kind, bool) {
	k, ok := e.Kinds[name]
	return k, ok
}

// Door is the entry point through which application code outside grains reaches the Engine. After Close it immediately refuses
// everything, while work that is still running on the silo or client continues to use the Engine directly. Open replaces the
// Engine behind it.
type Door struct {
	// Node names the silo or client in error messages, such as "silo 10.0.0.1:7000".
	Node string
	// Logins holds the logins of a silo. Package login finds it here, so that a silo needs no exported method for that.
	Logins logins.Registry
	engine atomic.Pointer[Engine]
	closed atomic.Bool
	// copies holds the decoded states that queries share. They outlast the engines, so that a live query continues when a silo
	// starts another incarnation.
	copies     *copies.Set
	copiesOnce sync.Once
	// While the Barrier is closed, the Door refuses all requests except calls of grains. On a client, the router refuses the calls.
	wire.Barrier
}

// Open forwards calls to e from now on, unless the Door was closed.
func (d *Door) Open(e *Engine) { d.engine.Store(e) }

// Close makes the Door refuse all further requests, permanently.
func (d *Door) Close() {
	d.closed.Store(true)
	_, closedErr := d.enter()
	d.sharedCopies().Close(closedErr)
}

// Copies is called by copies.Of. It returns nil while the Door refuses reads, and for background work such as a trigger, because
// a shared copy may not yet include the change that caused the work.
func (d *Door) Copies(ctx context.Context) *copies.Set {
	if _, err := d.enter(); err != nil || wire.CauseOf(ctx) != nil {
		return nil
	}
	return d.sharedCopies()
}

func (d *Door) sharedCopies() *copies.Set {
	d.copiesOnce.Do(func() {
		d.copies = copies.New(func(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
			ctx, cancel := calling.Bounded(ctx) // All readers of the copy wait for this request.
			defer cancel()
			return d.Read(ctx, variable, use)
		}, 0)
	})

	return d.copies
}

// enter returns the current Engine, or the reason why the Door refuses requests.
func (d *Door) enter() (*Engine, error) {
	if d.closed.Load() {
		return nil, fmt.Errorf("%s has been stopped: %w", d.Node, wire.ErrNotExecuted)
	}
	if err := d.Barred(); err != nil {
		return nil, err
	}

	e := d.engine.Load()
	if e == nil {
		return nil, fmt.Errorf("%s does not serve yet: %w", d.Node, wire.ErrNotExecuted)
	}

	return e, nil
}

// Call implements wire.Engine.
func (d *Door) Call(ctx context.Context, target wire.ID, c wire.Invocation) error {
	e := d.engine.Load()
	if d.closed.Load() || e == nil {
		return &wire.CallError{To: target, Method: c.Method().Info().Name, Cause: wire.ErrNotExecuted, Detail: d.Node + " has been stopped"}
	}
	return e.Call(ctx, target, c)
}

// MaxChange returns the size limit of one change, for wire.MaxChangeOf.
func (d *Door) MaxChange() int {
	if e := d.engine.Load(); e != nil {
		return e.MaxMessage
	}
	return 0
}

// Mutate implements wire.Engine.
func (d *Door) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	e, err := d.enter()
	if err != nil {
		return err
	}
	return e.Mutate(ctx, variable, op)
}

// Read implements wire.Engine.
func (d *Door) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	e, err := d.enter()
	if err != nil {
		return err
	}
	return e.Read(ctx, variable, use)
}

// Keys implements wire.Engine.
func (d *Door) Keys(ctx context.Context, family string) ([]string, error) {
	e, err := d.enter()
	if err != nil {
		return nil, err
	}
	return e.Keys(ctx, family)
}

// Follow implements wire.Engine. It returns an up-to-date local copy of the view whose name is node.
func (d *Door) Follow(ctx context.Context, node string) (wire.Followed, error) {
	e, err := d.enter()
	if err != nil {
		return nil, err
	}
	return e.Follow(ctx, node)
}

// Atomic implements wire.Engine.
func (d *Door) Atomic(ctx context.Context, c wire.Closure) error {
	e, err := d.enter()
	if err != nil {
		return fmt.Errorf("%w: %w", wire.ErrAborted, err)
	}
	return e.Atomic(ctx, c)
}

// Outcome implements wire.Engine.
func (d *Door) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	e, err := d.enter()
	if err != nil {
		return 0, err
	}
	return e.Outcome(ctx, id)
}

// Events returns the event log of the current Engine.
func (d *Door) Events() wire.EventLog {
	e, err := d.enter()
	if err != nil {
		return nil // the caller's next request reports the error
	}
	return e.Events()
}

// Hosted implements wire.Engine.
func (d *Door) Hosted(name string) (wire.Kind, bool) {
	e := d.engine.Load()
	if e == nil {
		return wire.Kind{}, false
	}
	return e.Hosted(name)
}
