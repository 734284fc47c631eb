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
	"github.com/martinelli-go/martinelli/txn/host"
)

// The Engine, and the Door in front of it. Both run on the goroutine of the application's code. Outside an atomic block, the
// Engine passes a read or a change of a variable straight on. Inside one, a change becomes an operation of the block's
// link.Branch, and a read sees the block's earlier changes. checks.go has the reads that are validated, latest.go those
// that must include all earlier commits, and keys.go the keys of a family.

// Variables is what a node does for variables: a silo's host of replicas, or a client's.
type Variables interface {
	Mutate(ctx context.Context, variable wire.ID, op []byte) error
	// Prepare adds to an operation what a replica observes that has applied the ledger up to after, and returns up to
	// where it had.
	Prepare(ctx context.Context, variable wire.ID, op []byte, after uint64) (prepared []byte, at uint64, err error)
	// Committed says that a block has changed a variable, and at which position of the ledger.
	Committed(variable wire.ID, pos uint64)
	Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error
	// ReadAt is Read at a replica that has applied the ledger up to after, and returns up to where it had.
	ReadAt(ctx context.Context, variable wire.ID, after uint64, use func(wire.Object)) (at uint64, err error)
	Keys(ctx context.Context, family string) ([]string, error)
}

// Flows is what a node does for views.
type Flows interface {
	Follow(ctx context.Context, node string) (wire.Followed, error)
}

// Engine serves the places of a silo or client that are not grains. Each of its parts must be set before
// the first call.
type Engine struct {
	// Route makes a call: here, or at the silo that owns the grain. Root is its id; retry says that it
	// was made before.
	Route     func(ctx context.Context, to wire.ID, c wire.Invocation, root wire.BlockID, retry bool) error
	Variables Variables
	Flows     Flows
	Blocks    *host.Coordinator
	Kinds     map[string]wire.Kind
	Observers wire.ObserverHost
	// Outgoing are around the calls that are made by this engine.
	Outgoing []wire.Interceptor
	// Log keeps the events of streams, nil on clients.
	Log wire.EventLog
	// Deleter deletes variables, nil on clients.
	Deleter wire.VariableDeleter
	// Revoker ends sessions, nil on clients.
	Revoker wire.Revoker
	// Accounts deletes accounts, nil on clients.
	Accounts wire.AccountDeleter
	// Files serves the stores of files, nil on clients and without stores.
	Files seam.Host
	// MaxMessage is that of the node's Config.
	MaxMessage int
	// Untrusted says that the engine serves a session, which may list variables that it may not read. See Keys.
	Untrusted bool

	retries calling.Retries
}

// MaxChange is for wire.MaxChangeOf.
func (e *Engine) MaxChange() int { return e.MaxMessage }

// Events returns the log of streams' events; see wire.EventsOf.
func (e *Engine) Events() wire.EventLog { return e.Log }

// Call implements wire.Engine: a call from outside any grain gets an id, by which its outcome can be asked
// for if it begins a block.
func (e *Engine) Call(ctx context.Context, to wire.ID, c wire.Invocation) error {
	if len(e.Outgoing) > 0 {
		return wire.InterceptOutgoing(ctx, e.Outgoing, e, wire.TurnOf(ctx), to, c,
			func(ctx context.Context, e wire.Engine, to wire.ID, c wire.Invocation) error {
				return e.(*Engine).call(ctx, to, c)
			})
	}

	return e.call(ctx, to, c)
}

func (e *Engine) call(ctx context.Context, to wire.ID, c wire.Invocation) error {
	_, described := wire.Describe(c)
	if described.OneWay { // It has no id, and cannot be retried.
		return e.Route(ctx, to, c, wire.BlockID{}, false)
	}

	root, err := e.retries.Resolve(ctx, e, to, c)
	if err != nil {
		return err
	}
	traits := *described
	if !calling.HasID(ctx, traits) {
		return e.Route(ctx, to, c, wire.BlockID{}, false)
	}

	retry := !root.IsZero()
	earlier := calling.Known
	if !retry {
		root = e.Blocks.NextCall(ctx)
		earlier = calling.None
	}

	err = e.Route(calling.WithID(ctx, traits, root), to, c, root, retry)
	if part, ok := err.(*grainhost.PartError); ok {
		e.retries.PartFailed(part.Err)
		earlier.Settle(e.Blocks, root, part.Err)
		return part.Err
	}

	err = earlier.Judge(err, to, c, root)
	return e.retries.Settle(ctx, e, e.Blocks, earlier, to, c, root, err)
}

// Mutate implements wire.Engine: inside a block the operation is the block's.
func (e *Engine) Mutate(ctx context.Context, variable wire.ID, op []byte) error {
	in := link.BranchOf(wire.BlockOf(ctx))
	if in == nil {
		wire.RecordChange(ctx)
		return e.Variables.Mutate(ctx, variable, op)
	}

	if err := in.Begin(); err != nil {
		return fmt.Errorf("variable %v: %w", variable, err)
	}
	o, err := e.Prepare(ctx, variable, op)
	if err == nil {
		err = in.Operate(o)
	}
	return in.End(err)
}

// Prepare makes an operation that ctx's block does.
func (e *Engine) Prepare(ctx context.Context, variable wire.ID, op []byte) (commit.Operation, error) {
	in := link.BranchOf(wire.BlockOf(ctx))
	if in.Mode&link.ModeReadOnly != 0 {
		return commit.Operation{}, fmt.Errorf("variable %v: %w", variable, link.ErrReadsOnly)
	}

	prepared, at, err := e.Variables.Prepare(ctx, variable, op, in.After)
	if err != nil {
		return commit.Operation{}, err
	}

	return in.Changed(commit.Operation{Variable: variable, Op: prepared, At: at}), nil
}

// Read implements wire.Engine: a block sees its own changes.
func (e *Engine) Read(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
	in := link.BranchOf(wire.BlockOf(ctx))
	checked, err := checks(ctx, in)
	if checked && !wire.ConsistencyOf(ctx).Validated { // the replica must know it too
		ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true })
	}
	switch {
	case err != nil:
		return fmt.Errorf("variable %v: %w", variable, err)
	case in == nil || !e.Blocks.Late():
		return e.Variables.Read(ctx, variable, use)
	case in.Copies != nil && wire.ConsistencyOf(ctx).Tail == nil:
		return e.readCopy(ctx, in, variable, use)
	}

	var at uint64
	if !checked && e.needsLatest(ctx, variable) { // A checked read that misses a commit fails its check.
		at, err = e.readLatest(ctx, in, variable, use)
	} else {
		at, err = e.readChanged(ctx, e.Variables.ReadAt, in, variable, in.After, use)
	}
	if err != nil {
		return err
	}

	in.Read(variable, at)
	if checked {
		in.Check(commit.Check{Variable: variable, At: at})
	}
	return nil
}

// readFunc reads a replica, as Variables.ReadAt does.
type readFunc func(ctx context.Context, variable wire.ID, after uint64, use func(wire.Object)) (at uint64, err error)

// readChanged reads a variable with the changes of a block. after and at are those of read.
func (e *Engine) readChanged(ctx context.Context, read readFunc, in *link.Branch,
	variable wire.ID, after uint64, use func(wire.Object)) (at uint64, err error) {
	if err := in.Fetch(ctx, variable); err != nil {
		return 0, err
	}

	return e.readWith(ctx, read, variable, in.Changes(variable), after, use)
}

// readWith reads a variable, and applies changes to what it has read.
func (e *Engine) readWith(ctx context.Context, read readFunc, variable wire.ID, changes [][]byte, after uint64, use func(wire.Object)) (at uint64, err error) {
	if len(changes) > 0 { // read the whole state: a replica's answer to a question would lack the block's changes
		ctx = wire.WithQuestion(ctx, nil)
	}

	var wrong error

	// A position above 0 tells the replica that the one which it reports matters.
	at, err = read(ctx, variable, max(after, 1), func(o wire.Object) {
		if len(changes) > 0 {
			if l, ok := e.Kinds[variable.Kind()].Variable().Lattice.(wire.LateLattice); ok {
				o, wrong = l.With(o, changes)
				if wrong != nil {
					return
				}
			}
		}

		use(o)
	})
	if err == nil && wrong != nil {
		err = fmt.Errorf("variable %s, as the block has changed it: %w", variable, wrong)
	}

	return at, err
}

// Follow implements wire.Engine.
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

// Door is the engine as the application's code outside of grains sees it. After Close it refuses everything at once, while
// work that still runs on the node goes on using the Engine directly. Open puts another Engine behind it.
type Door struct {
	// Node is what is closed, for the error: "silo 10.0.0.1:7000".
	Node string
	// Logins has those of a silo. Package login finds it here, so that a silo needs no exported method for that.
	Logins logins.Registry
	engine atomic.Pointer[Engine]
	closed atomic.Bool
	// copies outlast the engines, so that a live query goes on when a silo starts another incarnation.
	copies     *copies.Set
	makeCopies sync.Once
	// Barrier makes the Door refuse everything but calls while it is barred. On a client, the router refuses the calls.
	wire.Barrier
}

// Open lets calls through to e from now on, unless the door was closed.
func (d *Door) Open(e *Engine) { d.engine.Store(e) }

// Close refuses all that comes from now on, for good.
func (d *Door) Close() {
	d.closed.Store(true)
	_, why := d.enter()
	d.sharedCopies().Close(why)
}

// Copies is for copies.Of. It returns nil while the door refuses reads, and for background work, whose cause a shared copy may lack.
func (d *Door) Copies(ctx context.Context) *copies.Set {
	if _, err := d.enter(); err != nil || wire.CauseOf(ctx) != nil {
		return nil
	}
	return d.sharedCopies()
}

func (d *Door) sharedCopies() *copies.Set {
	d.makeCopies.Do(func() {
		d.copies = copies.New(func(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
			ctx, cancel := calling.Bounded(ctx) // All readers of the copy wait for this request.
			defer cancel()
			return d.Read(ctx, variable, use)
		}, 0)
	})

	return d.copies
}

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
func (d *Door) Call(ctx context.Context, to wire.ID, c wire.Invocation) error {
	e := d.engine.Load()
	if d.closed.Load() || e == nil {
		return &wire.CallError{To: to, Method: c.Method().Info().Name, Cause: wire.ErrNotExecuted, Detail: d.Node + " has been stopped"}
	}
	return e.Call(ctx, to, c)
}

// MaxChange is for wire.MaxChangeOf.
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

// Follow implements wire.Engine.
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

// Events is that of the engine behind the door.
func (d *Door) Events() wire.EventLog {
	e, err := d.enter()
	if err != nil {
		return nil // the call that follows says why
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
