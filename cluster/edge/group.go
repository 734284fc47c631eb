package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Group makes the writes of f one atomic change. The node stores, shows and forwards all of them or none. The silos apply all or
// refuse all, and only after the changes that were already pending on this node. Group works offline, and returns when the group
// is on disk.
//
// f runs once. It uses ordinary handles of the node, with the context that it is given. Its reads show its own writes, and nobody
// else sees those writes before it returns. If f or one of its writes fails, nothing is changed. A nested group is part of the
// outer one.
//
// A group has no isolation: nothing checks that what f has read is still current. Use txn.Atomic for that. Calls of grains are
// not part of a group. A write that requires the silos fails with txn.ErrUnsupported. More than 256 writes or 256 KiB fail with
// grains.ErrTooLarge.
//
// Towards that size, each write counts an additional 120 bytes, plus the name of its variable. If the silos' MaxMessage is
// smaller than 256 KiB, it is the limit.
//
// A write with another context is not part of the group. The node shows the group in one step, also in the views that it
// computes. The silos accept a group only when they have answered all changes that the node showed before it, in any variable,
// and all later changes wait for the group. So one stalled variable holds up everything from the next group on. The refusal of an
// earlier change does not cause the group to be refused.
//
// If one change of the group is refused, Refused has an entry for every change of the group, with the same Group and the reason
// for that refusal.
func (n *Node) Group(ctx context.Context, f func(ctx context.Context) error) error {
	if outer := n.groupOf(ctx); outer != nil {
		return outer.fail(f(ctx))
	}
	if wire.BlockOf(ctx) != nil { // ctx belongs to a transaction
		return errTxnInGroup()
	}

	g := &group{node: n}
	n.step(func(m *device.Machine) { g.changes = m.NewGroup() })
	err := f(context.WithValue(ctx, groupKey{n}, groupContext(g)))
	if err == nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", ctx.Err(), wire.ErrNotExecuted)
	}

	stored, err := g.finish(ctx, err)
	if stored != nil {
		return <-stored
	}

	return err
}

func errTxnInGroup() error {
	return fmt.Errorf("a group and an atomic block cannot contain each other. Use one of them: %w", wire.ErrUnsupported)
}

// groupKey is the context key of a groupContext.
type groupKey struct{ node *Node }

// groupContext is the *group in the context of Node.Group's function. It is an interface so that a web page that uses no groups
// does not link these methods.
type groupContext interface {
	read(ctx context.Context, id wire.ID, use func(wire.Object)) error
	mutate(ctx context.Context, id wire.ID, op []byte) error
	fail(error) error
}

// groupOf returns the group of this node that ctx belongs to, or nil.
func (n *Node) groupOf(ctx context.Context) groupContext {
	g, _ := ctx.Value(groupKey{n}).(groupContext)
	return g
}

// group is one call of Node.Group. The node's lock guards it.
type group struct {
	node    *Node
	changes *device.Group // nil once the group has ended
	failure error         // the first error
}

// withMachine is Node.whenHeld for an operation inside the group. It rejects operations that require a silo, such as the retry of a
// write that a replica may have applied already (Once.Silo).
func (g *group) withMachine(ctx context.Context, id wire.ID, f func(*device.Machine) error) error {
	if consistency := wire.ConsistencyOf(ctx); needsReplicas(consistency) || consistency.Once != nil && consistency.Once.Silo != "" {
		return fmt.Errorf("a group reads and writes on the device. "+
			"Do not use a consistency level or a session token, and do not retry a variable.Once: %w", wire.ErrUnsupported)
	}

	return g.node.whenHeld(ctx, id, func() error {
		if g.changes == nil {
			return fmt.Errorf("the group of this context has ended. Use another context: %w", wire.ErrNotExecuted)
		}
		return f(g.node.machine)
	})
}

func (g *group) read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	return g.withMachine(ctx, id, func(m *device.Machine) error {
		state, err := m.ReadIn(g.changes, id)
		if err == nil {
			use(state)
		}
		return err
	})
}

func (g *group) mutate(ctx context.Context, id wire.ID, op []byte) error {
	err := g.withMachine(ctx, id, func(m *device.Machine) error { return m.Add(g.changes, id, op) })
	if needsSilo, ok := errors.AsType[*device.NeedsSilo](err); ok {
		err = fmt.Errorf("%v. Make it outside of the group, or use an atomic block: %w", needsSilo, wire.ErrUnsupported)
	}
	return g.fail(wrapErr(id, asErrFull(err)))
}

// fail marks the group as failed, unless err is nil, so that none of its changes are made. It returns err.
func (g *group) fail(err error) error {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	g.failure = cmp.Or(g.failure, err)
	return err
}

// finish ends the group, and queues it for the store unless it has failed. err is the result of the group's function. stored
// receives the result of the write, and is nil if nothing was queued.
func (g *group) finish(ctx context.Context, err error) (stored <-chan error, _ error) {
	n := g.node
	n.mu.Lock()
	defer n.mu.Unlock()

	changes := g.changes
	g.changes = nil

	switch {
	case err != nil || g.failure != nil:
		return nil, cmp.Or(err, g.failure)
	case n.closed:
		return nil, ErrClosed
	}

	records, err := n.machine.MakeGroup(changes)
	n.applyEffects()
	if len(records) > 0 {
		stored = n.writer.commit(withReceipt(ctx, records...)...)
	}

	return stored, asErrFull(err)
}
