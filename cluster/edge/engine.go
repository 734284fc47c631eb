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

// Handles of variables and views call a wire.Engine, on the application's goroutines. This file is the node's. A plain read
// or write goes to the device.Machine under Node.mu, and a write then waits until the writer has stored it. One inside
// Node.Group goes to the group. One that needs replicas, or is in an atomic block, goes to the silo, after the variable's
// pending changes.
//
// The types engine, local and lockedNode are all the Node itself. They only keep these methods out of its public API.

// engine is the node as handles see it. What belongs to an atomic block goes to the silo.
type engine Node

// named adds the name of a variable to err, unless err is nil.
func named(id wire.ID, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("variable %.300v: %w", id, err)
}

// silo returns the engine of the session, if there is one or one can be had.
func (e *engine) silo(ctx context.Context) (wire.Engine, error) {
	if wire.BlockOf(ctx) == nil || e.link == nil {
		if err := (*Node)(e).contact(ctx); err != nil {
			return nil, err
		}
	}

	return e.link.Engine(), nil
}

// needsReplicas says whether a read or a write asks for what only replicas can give.
func needsReplicas(how wire.Consistency) bool {
	return how.Level != wire.One || how.Session != nil || how.Validated
}

// Read implements wire.Engine.
func (e *engine) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	n := (*Node)(e)
	how := wire.ConsistencyOf(ctx)
	switch {
	case how.Tail != nil && how.Tail.Now:
		return named(id, n.whenHeld(ctx, id, func() error {
			state, err := n.machine.Pull(id, how.Tail)
			if state != nil {
				use(state)
			}
			return err
		}))
	case how.Tail != nil: // the read is one step of a watch
		return named(id, n.tail(ctx, id, how.Tail, n.whenHeld, use))
	case n.groupOf(ctx) != nil:
		return named(id, n.groupOf(ctx).read(ctx, id, use))
	case needsReplicas(how) || wire.BlockOf(ctx) != nil:
		silo, err := e.siloAfterFlush(ctx, id)
		if err != nil {
			return named(id, err)
		}
		return silo.Read(ctx, id, use)
	}

	return named(id, n.whenHeld(ctx, id, func() error {
		state, err := n.machine.Read(id)
		if err == nil {
			use(state)
		}
		return err
	}))
}

// readForCopy is Read for the shared copies. Those also wait for changes while they have no reader, and must not fetch a variable
// that the application has just released.
func (n *Node) readForCopy(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	if at := wire.ConsistencyOf(ctx).Tail; at != nil && !at.Now {
		return named(id, n.tail(ctx, id, at, n.ifHeld, use))
	}
	return (*engine)(n).Read(ctx, id, use)
}

// Copies is for copies.Of. A read in a group must show the changes of that group, which no copy has.
func (e *engine) Copies(ctx context.Context) *copies.Set {
	if (*Node)(e).groupOf(ctx) != nil {
		return nil
	}
	return e.shared
}

// siloAfterFlush waits until the silos have the pending changes of a variable, and returns the engine of the session.
func (e *engine) siloAfterFlush(ctx context.Context, id wire.ID) (wire.Engine, error) {
	silo, err := e.silo(ctx)
	if err != nil {
		return nil, err
	}
	if err := (*Node)(e).flush(ctx, id, true); err != nil {
		return nil, fmt.Errorf("%w: %w", err, wire.ErrNotExecuted)
	}

	return silo, nil
}

// tail is one step of a watch. It waits until the variable has changed since the position at, and moves at. It either calls
// use with the whole state, or leaves the deltas in at.Novelties. Held is whenHeld or ifHeld.
func (n *Node) tail(ctx context.Context, id wire.ID, at *wire.Tail, held func(context.Context, wire.ID, func() error) error, use func(wire.Object)) error {
	defer n.keepWhileAwaited(id)()

	for {
		var changed chan struct{}
		err := held(ctx, id, func() error {
			state, err := n.machine.Pull(id, at)
			if state != nil {
				use(state)
			} else if err == nil && len(at.Novelties) == 0 {
				changed = n.watching[id]
				if changed == nil {
					changed = make(chan struct{})
					n.watching[id] = changed
				}
			}

			return err
		})
		if err == nil && changed != nil {
			err = n.wait(ctx, changed)
		}

		switch {
		case errors.Is(err, wire.ErrNotExecuted): // a watch would take it for a replica that is away, and try again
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
// try again.
type finalError struct{ cause error }

func (e finalError) Error() string { return e.cause.Error() }
func (e finalError) Is(target error) bool {
	return target != wire.ErrNotExecuted && errors.Is(e.cause, target)
}
func (e finalError) As(target any) bool { return errors.As(e.cause, target) }

// Mutate implements wire.Engine. It waits for the disk whatever becomes of ctx, so that only a store that fails leaves
// the outcome unknown.
func (e *engine) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	n := (*Node)(e)
	g := n.groupOf(ctx)

	// A global variable is one that all linked regions share. Devices only read those.
	if k := e.kinds[id.Kind()].Variable(); k != nil && k.Global {
		if g != nil {
			return g.fail(named(id, wire.ErrGlobalOnDevice))
		}
		return named(id, wire.ErrGlobalOnDevice)
	}

	if wire.BlockOf(ctx) == nil {
		wire.RecordChange(ctx)
	}

	if g != nil {
		return g.mutate(ctx, id, op)
	}
	if err := ctx.Err(); err != nil {
		return named(id, fmt.Errorf("%w: %w", err, wire.ErrNotExecuted))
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

	if needs, ok := errors.AsType[*device.NeedsSilo](err); ok {
		return e.mutateAtSilo(ctx, id, op, needs)
	}

	if stored != nil {
		err = <-stored
	}

	return named(id, asFull(err))
}

// writesAtSilo says whether a write must bypass the machine. Once.Silo is set in the repetition of a write that a replica
// may have made already. The repetition must go to that replica.
func writesAtSilo(ctx context.Context) bool {
	how := wire.ConsistencyOf(ctx)
	return needsReplicas(how) || wire.BlockOf(ctx) != nil || how.Once != nil && how.Once.Silo != ""
}

// Writer is for wire.WriterOf.
func (e *engine) Writer(ctx context.Context) wire.Writer {
	if writesAtSilo(ctx) {
		return wire.Writer{}
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	return e.machine.Writer()
}

// MaxChange is for wire.MaxChangeOf.
func (e *engine) MaxChange() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.machine.MaxChange()
}

// asFull makes an ErrFull of the errors of Config.MaxPending.
func asFull(err error) error {
	switch {
	case errors.Is(err, device.ErrTooMany):
		return tooMany{err, "go online, or raise it"}
	case errors.Is(err, device.ErrUndismissed):
		return tooMany{err, "call Redo or Dismiss"}
	}

	return err
}

// tooMany is an ErrFull that freeing space does not mend.
type tooMany struct {
	error
	cure string
}

func (e tooMany) Error() string        { return e.error.Error() + ": " + e.cure }
func (e tooMany) Is(target error) bool { return target == ErrFull }

// mutateAtSilo has a replica make a change, as a client does. needs is set if the machine has refused to make the change on
// the device, and is nil if the context has asked for the silo.
func (e *engine) mutateAtSilo(ctx context.Context, id wire.ID, op []byte, needs *device.NeedsSilo) error {
	silo, err := e.siloAfterFlush(ctx, id)
	switch {
	case err != nil && needs != nil:
		return named(id, fmt.Errorf("%v: %w", needs, err))
	case err != nil:
		return named(id, err)
	case needs != nil && needs.Stale: // op names changes of this device, which the silos know under other names
		return named(id, wire.ErrStale)
	}

	if err := beforeSilo(ctx); err != nil {
		return named(id, err)
	}

	err = silo.Mutate(ctx, id, op)
	if wire.BlockOf(ctx) != nil {
		noteWritten(ctx, id)
		return err
	}

	if errors.As(err, new(*crdt.NoRights)) && wire.ConsistencyOf(ctx).Once == nil {
		// The ledger owns the rights that devices have added to a bounded counter. So try again in a block, which can use them.
		inLedger := txn.Atomic(ctx, wire.NewCaller(silo), func(ctx context.Context) error { return silo.Mutate(ctx, id, op) })
		if inLedger == nil || errors.Is(inLedger, wire.ErrUnknown) {
			err = inLedger
		}
	}

	if err == nil {
		(*Node)(e).catchUp(ctx, id)
	}

	return err
}

// Keys implements wire.Engine. Only silos know the keys of a family.
func (e *engine) Keys(ctx context.Context, family string) ([]string, error) {
	silo, err := e.silo(ctx)
	if err != nil {
		return nil, fmt.Errorf("keys of %s: %w", family, err)
	}
	return silo.Keys(ctx, family)
}

// Follow implements wire.Engine.
func (e *engine) Follow(ctx context.Context, node string) (wire.Followed, error) {
	if err := e.beforeView(node); err != nil {
		return nil, err
	}
	return e.derived.Load().Follow(ctx, node)
}

// beforeView begins each read of a view.
func (e *engine) beforeView(node string) error {
	if e.life.Err() != nil {
		return fmt.Errorf("view %s: %w", node, ErrClosed)
	}

	if time.Duration(e.offset.Load()).Abs() > time.Minute { // the clock may have been set right, and nothing ticks offline
		(*Node)(e).step(func(m *device.Machine) { m.Now() })
	}

	return nil
}

// Hosted implements wire.Engine.
func (e *engine) Hosted(name string) (wire.Kind, bool) {
	k, ok := e.kinds[name]
	return k, ok
}

// The rest is reached through a Session alone, so there is a link.

// Call implements wire.Engine.
func (e *engine) Call(ctx context.Context, to wire.ID, c wire.Invocation) error {
	return e.link.Engine().Call(ctx, to, c)
}

// Outcome implements wire.Engine.
func (e *engine) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	return e.link.Engine().Outcome(ctx, id)
}

// Observe implements wire.ObserverHost.
func (e *engine) Observe(hear wire.Hear) (ref wire.ObserverRef, stop func(), err error) {
	return e.link.Engine().(wire.ObserverHost).Observe(hear)
}

// Tell implements wire.ObserverHost.
func (e *engine) Tell(ctx context.Context, to wire.ObserverRef, t wire.Told) error {
	return e.link.Engine().(wire.ObserverHost).Tell(ctx, to, t)
}

// local is the node as its own views and processes see it. It implements derive.Node:
//
//   - Held lists the keys of a family that the node can show. Pull returns what a variable has got since a position.
//   - Still holds Node.mu while a view pulls all its sources, so that the view shows all of a group or none.
//   - Ages grows when time alone may have hidden a copy. A view then pulls all its sources again.
//   - Overlay applies the write of a process in memory only. It is never stored or handed in, and DropOverlay takes it back.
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

func (l *local) Pull(id wire.ID, at *wire.Tail) (state []byte, held bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return (*lockedNode)(l).Pull(id, at)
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

func (l *lockedNode) Pull(id wire.ID, at *wire.Tail) (state []byte, held bool) {
	object, err := l.machine.Pull(id, at)
	if object != nil {
		state = object.State()
	}
	return state, err == nil
}

func (l *local) Overlay(id wire.ID, op []byte) (err error) {
	(*Node)(l).step(func(m *device.Machine) { err = m.Overlay(id, op) })
	return named(id, err)
}

func (l *local) DropOverlay(id wire.ID) {
	(*Node)(l).step(func(m *device.Machine) { m.DropOverlay(id) })
}

func (l *local) Settled() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.settled
}
