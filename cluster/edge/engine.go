package edge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/derive"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// Handles of variables and views call a wire.Engine, on the application's goroutines. This file implements that interface for the
// node. A plain read or write goes to the device.Machine under Node.mu, and a write then waits until the writer goroutine
// (writer.go) has stored it. An operation inside Node.Group goes to the group. An operation that needs replicas, or is part of a
// transaction, goes to the silo once the variable's pending changes have been flushed. wire.BlockOf returns the transaction of a
// context, or nil. A wire.Tail is a watcher's position in the recent deltas of a variable, and Machine.Pull advances it to the
// present.
//
// The types engine, local and lockedNode are all conversions of Node. They exist only to keep their methods out of its public
// API.

// engine is the node as handles see it. It forwards the operations of a transaction to the silo.
type engine Node

// wrapErr adds the name of a variable to err, unless err is nil.
func wrapErr(id wire.ID, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("variable %.300v: %w", id, err)
}

// siloEngine returns the engine that forwards operations to the silo. Outside a transaction it first checks that the node is
// online or can connect now.
func (e *engine) siloEngine(ctx context.Context) (wire.Engine, error) {
	if wire.BlockOf(ctx) == nil || e.link == nil {
		if err := (*Node)(e).ensureOnline(ctx); err != nil {
			return nil, err
		}
	}

	return e.link.Engine(), nil
}

// needsReplicas reports whether a read or a write asks for a consistency that only replicas can provide.
func needsReplicas(consistency wire.Consistency) bool {
	return consistency.Level != wire.One || consistency.Session != nil || consistency.Validated
}

// Read implements wire.Engine.
func (e *engine) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	n := (*Node)(e)
	consistency := wire.ConsistencyOf(ctx)
	switch {
	case consistency.Tail != nil && consistency.Tail.Now:
		return wrapErr(id, n.whenHeld(ctx, id, func() error {
			state, err := n.machine.Pull(id, consistency.Tail)
			if state != nil {
				use(state)
			}
			return err
		}))
	case consistency.Tail != nil: // the read is one step of a watch
		return wrapErr(id, n.awaitChange(ctx, id, consistency.Tail, n.whenHeld, use))
	case n.groupOf(ctx) != nil:
		return wrapErr(id, n.groupOf(ctx).read(ctx, id, use))
	case needsReplicas(consistency) || wire.BlockOf(ctx) != nil:
		silo, err := e.siloAfterFlush(ctx, id)
		if err != nil {
			return wrapErr(id, err)
		}
		return silo.Read(ctx, id, use)
	}

	return wrapErr(id, n.whenHeld(ctx, id, func() error {
		state, err := n.machine.Read(id)
		if err == nil {
			use(state)
		}
		return err
	}))
}

// readForCopy is Read for Node.queryCopies. They are the decoded states that queries share (package copies). They wait for
// changes even while they have no reader, so they must not fetch a variable that the application has just released.
func (n *Node) readForCopy(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	if position := wire.ConsistencyOf(ctx).Tail; position != nil && !position.Now {
		return wrapErr(id, n.awaitChange(ctx, id, position, n.ifHeld, use))
	}
	return (*engine)(n).Read(ctx, id, use)
}

// Copies is called by copies.Of. It returns nil inside a group, because a read there must show the changes of that group, which
// the states in Node.queryCopies lack.
func (e *engine) Copies(ctx context.Context) *copies.Set {
	if (*Node)(e).groupOf(ctx) != nil {
		return nil
	}
	return e.queryCopies
}

// siloAfterFlush waits until the silos have the pending changes of a variable, and returns the engine that forwards to the silo.
func (e *engine) siloAfterFlush(ctx context.Context, id wire.ID) (wire.Engine, error) {
	silo, err := e.siloEngine(ctx)
	if err != nil {
		return nil, err
	}
	if err := (*Node)(e).flush(ctx, id, true); err != nil {
		return nil, fmt.Errorf("%w: %w", err, wire.ErrNotExecuted)
	}

	return silo, nil
}

// awaitChange is one step of a watch. It waits until the variable has changed since position, and advances position. It either
// calls use with the whole state, or leaves the deltas in position.Novelties. access is whenHeld or ifHeld.
func (n *Node) awaitChange(ctx context.Context, id wire.ID, position *wire.Tail,
	access func(context.Context, wire.ID, func() error) error, use func(wire.Object)) error {
	defer n.keepWhileAwaited(id)()

	for {
		var changed chan struct{}
		err := access(ctx, id, func() error {
			state, err := n.machine.Pull(id, position)
			if state != nil {
				use(state)
			} else if err == nil && len(position.Novelties) == 0 {
				changed = n.variableEvents[id]
				if changed == nil {
					changed = make(chan struct{})
					n.variableEvents[id] = changed
				}
			}

			return err
		})
		if err == nil && changed != nil {
			err = n.wait(ctx, changed)
		}

		switch {
		case errors.Is(err, wire.ErrNotExecuted): // a watch would mistake this for an unreachable replica, and retry
			return finalError{err}
		case err != nil || changed == nil:
			return err
		}

		n.mu.Lock()
		_, err = n.machine.Read(id)
		n.mu.Unlock()

		if err != nil { // it was released or revoked, and must not be fetched again
			return err
		}
	}
}

// finalError wraps an error so that it is not a wire.ErrNotExecuted, whatever its cause is. A watch then ends, and does not
// retry.
type finalError struct{ cause error }

func (e finalError) Error() string { return e.cause.Error() }
func (e finalError) Is(target error) bool {
	return target != wire.ErrNotExecuted && errors.Is(e.cause, target)
}
func (e finalError) As(target any) bool { return errors.As(e.cause, target) }

// Mutate implements wire.Engine. It waits for the disk even if ctx ends, so that only a failure of the store leaves the outcome
// unknown.
func (e *engine) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	n := (*Node)(e)
	g := n.groupOf(ctx)

	// A global variable is one that all linked regions share. Devices can only read such variables.
	if k := e.kinds[id.Kind()].Variable(); k != nil && k.Global {
		if g != nil {
			return g.fail(wrapErr(id, wire.ErrGlobalOnDevice))
		}
		return wrapErr(id, wire.ErrGlobalOnDevice)
	}

	if wire.BlockOf(ctx) == nil {
		wire.RecordChange(ctx)
	}

	if g != nil {
		return g.mutate(ctx, id, op)
	}
	if err := ctx.Err(); err != nil {
		return wrapErr(id, fmt.Errorf("%w: %w", err, wire.ErrNotExecuted))
	}
	if writesAtSilo(ctx) {
		return e.mutateAtSilo(ctx, id, op, nil)
	}

	var stored <-chan error
	err := n.whenHeld(ctx, id, func() error {
		record, err := n.machine.Make(id, op)

		// The record has no key if Make has failed, or if the operation changes nothing.
		n.applyEffects()
		if record.Key != "" {
			stored = n.writer.commit(withReceipt(ctx, record)...)
		}

		return err
	})

	if needsSilo, ok := errors.AsType[*device.NeedsSilo](err); ok {
		return e.mutateAtSilo(ctx, id, op, needsSilo)
	}

	if stored != nil {
		err = <-stored
	}

	return wrapErr(id, asErrFull(err))
}

// writesAtSilo reports whether a write must bypass the state machine. Once holds the idempotency key of a write, and Once.Silo is
// set when retrying a write that a replica may have applied already. The retry must go to that replica.
func writesAtSilo(ctx context.Context) bool {
	consistency := wire.ConsistencyOf(ctx)
	return needsReplicas(consistency) || wire.BlockOf(ctx) != nil || consistency.Once != nil && consistency.Once.Silo != ""
}

// Writer is called by wire.WriterOf. It returns the state machine's wire.Writer, or the zero value if the write goes to a silo.
func (e *engine) Writer(ctx context.Context) wire.Writer {
	if writesAtSilo(ctx) {
		return wire.Writer{}
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	return e.machine.Writer()
}

// MaxChange is called by wire.MaxChangeOf. It returns the size limit of one change.
func (e *engine) MaxChange() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.machine.MaxChange()
}

// asErrFull turns the errors for exceeding Config.MaxPending into an ErrFull, and returns other errors unchanged.
func asErrFull(err error) error {
	switch {
	case errors.Is(err, device.ErrTooMany):
		return maxPendingError{err, "go online, or raise it"}
	case errors.Is(err, device.ErrUndismissed):
		return maxPendingError{err, "call Redo or Dismiss"}
	}

	return err
}

// maxPendingError is an ErrFull that is caused by Config.MaxPending, so freeing disk space does not fix it.
type maxPendingError struct {
	error
	remedy string
}

func (e maxPendingError) Error() string        { return e.error.Error() + ": " + e.remedy }
func (e maxPendingError) Is(target error) bool { return target == ErrFull }

// mutateAtSilo sends a write to a replica, as a client does. needsSilo is set if the state machine has refused to make the change
// on the device, and is nil if the context requires the silo.
func (e *engine) mutateAtSilo(ctx context.Context, id wire.ID, op []byte, needsSilo *device.NeedsSilo) error {
	silo, err := e.siloAfterFlush(ctx, id)
	switch {
	case err != nil && needsSilo != nil:
		return wrapErr(id, fmt.Errorf("%v: %w", needsSilo, err))
	case err != nil:
		return wrapErr(id, err)
	case needsSilo != nil && needsSilo.Stale: // op refers to additions of this device by dots that the ledger has renamed
		return wrapErr(id, wire.ErrStale)
	}

	if err := notifyBeforeSilo(ctx); err != nil {
		return wrapErr(id, err)
	}

	err = silo.Mutate(ctx, id, op)
	if wire.BlockOf(ctx) != nil {
		recordWritten(ctx, id)
		return err
	}

	if errors.As(err, new(*crdt.NoRights)) && wire.ConsistencyOf(ctx).Once == nil {
		// A bounded counter is decremented by spending rights, and the rights that come from devices' increments belong to the
		// ledger. So retry in a transaction, which can use them.
		txnErr := txn.Atomic(ctx, wire.NewCaller(silo), func(ctx context.Context) error { return silo.Mutate(ctx, id, op) })
		if txnErr == nil || errors.Is(txnErr, wire.ErrUnknown) {
			err = txnErr
		}
	}

	if err == nil {
		(*Node)(e).refreshCopies(ctx, id)
	}

	return err
}

// Keys implements wire.Engine. Only silos know the keys of a family.
func (e *engine) Keys(ctx context.Context, family string) ([]string, error) {
	silo, err := e.siloEngine(ctx)
	if err != nil {
		return nil, fmt.Errorf("keys of %s: %w", family, err)
	}
	return silo.Keys(ctx, family)
}

// Follow implements wire.Engine.
func (e *engine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if err := e.prepareViewRead(node); err != nil {
		return nil, err
	}
	return e.derived.Load().Follow(ctx, node)
}

// prepareViewRead is called before each read of a view. It fails if the node is closed. Here and in Follow, the parameter node is
// the view's name.
func (e *engine) prepareViewRead(node string) error {
	if e.lifetime.Err() != nil {
		return fmt.Errorf("view %s: %w", node, ErrClosed)
	}

	if time.Duration(e.clockOffset.Load()).Abs() > time.Minute { // the device's clock may have been corrected, and the state machine gets no ticks offline
		(*Node)(e).step(func(m *device.Machine) { m.Now() })
	}

	return nil
}

// Hosted implements wire.Engine.
func (e *engine) Hosted(name string) (wire.Kind, bool) {
	k, ok := e.kinds[name]
	return k, ok
}

// The following methods are reached only through a [Session], which Node.Online returns, so e.link is not nil.

// Call implements wire.Engine.
func (e *engine) Call(ctx context.Context, target wire.ID, c wire.Invocation) error {
	return e.link.Engine().Call(ctx, target, c)
}

// Outcome implements wire.Engine.
func (e *engine) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	return e.link.Engine().Outcome(ctx, id)
}

// Observe implements wire.ObserverHost. handler receives the calls to the observer.
func (e *engine) Observe(handler wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	return e.link.Engine().(wire.ObserverHost).Observe(handler)
}

// Tell implements wire.ObserverHost. It sends the call t to an observer.
func (e *engine) Tell(ctx context.Context, observer wire.ObserverRef, t wire.Told) error {
	return e.link.Engine().(wire.ObserverHost).Tell(ctx, observer, t)
}

// local is the node as its own views and processes see it. It implements derive.Node:
//
//   - Held lists the keys of a family that the node can show. Pull returns the changes of a variable since a position.
//   - Still holds Node.mu while a view pulls all its sources, so that the view shows all of a group or none.
//   - Ages increases when a copy may have expired without any other event. A view then pulls all its sources again.
//   - Overlay applies the write of a process in memory only. The write is never stored or pushed, and DropOverlay undoes it.
//   - Settled reports whether the node is online, and shows no pending change.
type local Node

func (l *local) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	return (*engine)(l).Read(ctx, id, use)
}

func (l *local) Keys(ctx context.Context, family string) ([]string, error) {
	return (*engine)(l).Keys(ctx, family)
}

func (l *local) Held(kind string) (keys []string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, id := range l.machine.Held(kind) {
		keys = append(keys, id.Key())
	}

	return keys
}

func (l *local) Pull(id wire.ID, position *wire.Tail) (state []byte, held bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return (*lockedNode)(l).Pull(id, position)
}

func (l *local) Still(use func(derive.Puller)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	use((*lockedNode)(l))
}

func (l *local) Ages() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.machine.Ages()
}

// lockedNode is a node whose lock is held.
type lockedNode Node

func (l *lockedNode) Pull(id wire.ID, position *wire.Tail) (state []byte, held bool) {
	object, err := l.machine.Pull(id, position)
	if object != nil {
		state = object.State()
	}
	return state, err == nil
}

func (l *local) Overlay(id wire.ID, op []byte) (err error) {
	(*Node)(l).step(func(m *device.Machine) { err = m.Overlay(id, op) })
	return wrapErr(id, err)
}

func (l *local) DropOverlay(id wire.ID) {
	(*Node)(l).step(func(m *device.Machine) { m.DropOverlay(id) })
}

func (l *local) Settled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.synced
}
