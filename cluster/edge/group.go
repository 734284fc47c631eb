package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Group makes the writes of f one change. The node stores, shows and passes on all of them or none. The silos apply all, or refuse
// all, and only after the changes that waited here before. It works offline, and returns when the group is on the disk.
//
// f runs once. It uses ordinary handles of the node, with the context that it is given. Its reads show its own writes, and nobody
// else sees those before it returns. If f or one of its writes fails, nothing is changed. A group inside a group is a part of it.
//
// A group has no isolation: nobody checks that what f has read is still true. Use txn.Atomic for that. Calls of grains are no part
// of a group. A write that requires the silos fails with txn.ErrUnsupported. More than 256 writes or 256 KiB fail with
// grains.ErrTooLarge.
//
// Each write counts 120 bytes and the name of its variable besides. The silos' MaxMessage is the limit if it is less.
//
// A write with another context is no part of the group. The node shows the group in one step, also in the views that it
// computes. The silos take a group only when they have answered all changes that the node showed before, in any variable, and
// all later changes wait for the group. So one variable that waits holds up everything from the next group on. An earlier
// change that is refused does not refuse the group.
//
// If one change is refused, Refused has an entry for each, with the same Group and that change's reason.
func (n *Node) Group(ctx context.Context, f func(ctx context.Context) error) error {
	if outer := n.groupOf(ctx); outer != nil {
		return outer.fail(f(ctx))
	}
	if wire.BlockOf(ctx) != nil {
		return errBlockInGroup()
	}

	g := &group{node: n}
	n.step(func(m *device.Machine) { g.changes = m.NewGroup() })
	err := f(context.WithValue(ctx, groupKey{n}, groupContext(g)))
	if err == nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", ctx.Err(), wire.ErrNotExecuted)
	}

	stored, err := g.end(ctx, err)
	if stored != nil {
		return <-stored
	}

	return err
}

func errBlockInGroup() error {
	return fmt.Errorf("a group and an atomic block cannot contain each other. Use one of them: %w", wire.ErrUnsupported)
}

// groupKey is the key of a context's groupContext.
type groupKey struct{ node *Node }

// groupContext is the *group in the context of Node.Group's function. It is an interface so that a page that makes no group
// does not link these methods.
type groupContext interface {
	read(ctx context.Context, id wire.ID, use func(wire.Object)) error
	mutate(ctx context.Context, id wire.ID, op []byte) error
	fail(error) error
}

func (n *Node) groupOf(ctx context.Context) groupContext {
	g, _ := ctx.Value(groupKey{n}).(groupContext)
	return g
}

// group is one call of Node.Group. The node's lock guards it.
type group struct {
	node    *Node
	changes *device.Group // nil after the end
	failure error         // the first
}

// use is whenHeld inside the group.
func (g *group) use(ctx context.Context, id wire.ID, f func(*device.Machine) error) error {
	if how := wire.ConsistencyOf(ctx); needsReplicas(how) || how.Once != nil && how.Once.Silo != "" {
		return fmt.Errorf("a group reads and writes on the device. Leave out the level, the session or the receipt: %w", wire.ErrUnsupported)
	}

	return g.node.whenHeld(ctx, id, func() error {
		if g.changes == nil {
			return fmt.Errorf("the group of this context has ended. Use another context: %w", wire.ErrNotExecuted)
		}
		return f(g.node.machine)
	})
}

func (g *group) read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	return g.use(ctx, id, func(m *device.Machine) error {
		state, err := m.ReadIn(g.changes, id)
		if err == nil {
			use(state)
		}
		return err
	})
}

func (g *group) mutate(ctx context.Context, id wire.ID, op []byte) error {
	err := g.use(ctx, id, func(m *device.Machine) error { return m.Add(g.changes, id, op) })
	if needs, ok := errors.AsType[*device.NeedsSilo](err); ok {
		err = fmt.Errorf("%v. Make it outside of the group, or use an atomic block: %w", needs, wire.ErrUnsupported)
	}
	return g.fail(named(id, asFull(err)))
}

// fail keeps the group from being made, unless err is nil. It returns err.
func (g *group) fail(err error) error {
	g.node.mu.Lock()
	defer g.node.mu.Unlock()
	g.failure = cmp.Or(g.failure, err)
	return err
}

// end has the group stored, unless it has failed.
func (g *group) end(ctx context.Context, err error) (stored <-chan error, _ error) {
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

	return stored, asFull(err)
}
