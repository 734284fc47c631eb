package mesh

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/mesh/internal/spread"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file gives handles (the typed values through which applications use variables) and views access to a node's variables.
// Handles call the methods of engine, on the application's goroutines or in a run of a process (run_engine.go). A write goes to
// the state machine under Node.mu, and then waits for the store. The host of the views, a derive.Host, reads their input through
// the type sources.
//
// The node's interest is the set of variables that it holds. A novelty is the new part of a delta, and a change log has the recent
// novelties of one variable (changelog.go).

// engine implements wire.Engine, through which handles use the node.
type engine struct {
	n *Node
	// inProcess is set for the run of a process, and makes the engine ignore consistency levels. On silos a process needs levels
	// because it may run at any one replica. Here it runs at all replicas.
	inProcess bool
	// useTickTime makes writes use the time of the node's last tick. It is set if the caller has a goroutine of its own, and so
	// must not read a simulator's clock.
	useTickTime bool
}

var (
	errNoSilos  = fmt.Errorf("%w: a mesh has no grains, atomic blocks or moves. Use silos for them", wire.ErrUnsupported)
	errNoLevel  = fmt.Errorf("%w: a mesh has no levels or sessions, because nobody knows all replicas. See Node.Sync", wire.ErrUnsupported)
	errNoRights = fmt.Errorf("%w: rights to a bounded counter would end with each restart of a node. Use a GCounter and an Invariant", wire.ErrUnsupported)
)

// withVariableName adds the variable's name to an error, if there is one.
func withVariableName(id wire.ID, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("variable %.300v: %w", id, err)
}

// checkAccess returns an error if the kind is not a variable of this build, or if ctx asks for something that needs silos.
func (e engine) checkAccess(ctx context.Context, kind string) error {
	consistency := wire.ConsistencyOf(ctx)
	switch {
	case e.n.kinds[kind].Variable() == nil:
		return fmt.Errorf("%w: add its package to this node's Config.Grains", wire.ErrNoSuchKind)
	case wire.BlockOf(ctx) != nil:
		return errNoSilos
	case consistency.Session != nil || consistency.Level != wire.One && !e.inProcess:
		return errNoLevel
	}

	return nil
}

// Read implements wire.Engine. Without a wire.Tail in ctx it calls use with the state. A watch passes a Tail, its position in the
// variable's change log. If the change log has that position, Read waits for novelties after it, and returns them in the Tail
// instead of calling use.
func (e engine) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	n := e.n
	tail := wire.ConsistencyOf(ctx).Tail
	err := e.checkAccess(ctx, id.Kind())
	for err == nil {
		var changed <-chan struct{}
		err = n.locked(func() error {
			switch {
			case !n.machine.Interest().Has(id):
				return ErrNoInterest
			case tail == nil || !n.changeLogs.pull(id, tail):
				use(n.machine.State(id))
			case len(tail.Novelties) == 0:
				changed = n.changeLogs.byID[id].changed.next()
			}

			return nil
		})

		if changed == nil {
			break
		}

		err = n.wait(ctx, changed)
	}

	return withVariableName(id, err)
}

// Mutate implements wire.Engine. The write is visible at once, and Mutate returns when it is in the store.
func (e engine) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	n := e.n
	once := wire.ConsistencyOf(ctx).Once
	if err := e.checkWrite(ctx, id, op); err != nil {
		return withVariableName(id, err)
	}

	var stored *commit
	err := n.step(func() error {
		// A write that may be retried has an idempotency key (wire.Once), and is applied only by its first attempt. That attempt
		// leaves the id of this incarnation in once.Silo. A later attempt finds the id, and just waits for the store.
		if once == nil || once.Silo == "" {
			if err := e.write(id, op); err != nil {
				return err
			}
		} else if once.Silo != n.incarnationID {
			return fmt.Errorf("%w: the first attempt was made at another node, or before a restart", wire.ErrUnknown)
		}

		if once != nil {
			once.Silo = n.incarnationID
		}

		stored = n.writeBuffer.nextCommit()
		return nil
	})
	if err != nil {
		return withVariableName(id, err)
	}
	if err := n.await(ctx, stored); err != nil {
		return withVariableName(id, fmt.Errorf("%w: the write is visible, but is not stored yet: %w", wire.ErrUnknown, err))
	}

	return nil
}

// MaxChange returns the size limit of a write, for wire.MaxChangeOf.
func (engine) MaxChange() int { return MaxChange }

func (e engine) checkWrite(ctx context.Context, id wire.ID, op []byte) error {
	// A wire.LendingLattice gives rights to replica ids, as a bounded counter does.
	_, hasRights := e.n.variables[id.Kind()].Lattice.(wire.LendingLattice)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", ctx.Err(), wire.ErrNotExecuted)
	case len(id.Key()) > MaxKey:
		return fmt.Errorf("%w: the key has %d bytes: use at most %d", wire.ErrTooLarge, len(id.Key()), MaxKey)
	case len(op) > MaxChange:
		return fmt.Errorf("%w: the change has %d bytes, and the limit is %d: make it in parts", wire.ErrTooLarge, len(op), MaxChange)
	case hasRights:
		return errNoRights
	}

	return e.checkAccess(ctx, id.Kind())
}

// write applies an operation in memory. The caller holds mu.
func (e engine) write(id wire.ID, op []byte) error {
	n := e.n
	now := e.n.lastTick
	switch {
	case n.machine.Leaving():
		return ErrClosed
	case !n.machine.Interest().Has(id):
		return ErrNoInterest
	case n.writeBuffer.failure != nil:
		return fmt.Errorf("%w: %w", wire.ErrNotExecuted, n.writeBuffer.failure)
	case !e.useTickTime:
		now = n.environment.Now()
	}

	return n.machine.Write(id, now.UnixNano(), op)
}

// Keys implements wire.Engine. It returns the keys within the interest. A process needs all keys of the family, or its result
// would differ between nodes.
func (e engine) Keys(ctx context.Context, family string) (keys []string, err error) {
	n := e.n
	err = e.checkAccess(ctx, family)
	if err == nil {
		err = n.locked(func() error {
			interest := n.interestIn(family)
			if len(interest) == 0 || e.inProcess && n.fullyHeldKinds[family] == 0 {
				return ErrNoInterest
			}

			for _, id := range n.machine.IDs(interest) {
				if !n.machine.State(id).Empty() {
					keys = append(keys, id.Key())
				}
			}

			return nil
		})
	}

	return keys, withVariableName(wire.NewID(family, ""), err)
}

// interestIn returns the part of the interest that concerns one kind. The caller holds mu.
func (n *Node) interestIn(kind string) (s spread.Scope) {
	for _, r := range n.machine.Interest() {
		if r.Kind == kind {
			s = append(s, r)
		}
	}

	return s
}

// Follow implements wire.Engine.
func (e engine) Follow(ctx context.Context, view string) (wire.Followed, error) {
	if e.n.lifetime.Err() != nil {
		return nil, fmt.Errorf("view %s: %w", view, ErrClosed)
	}
	return e.n.views.Follow(ctx, view)
}

// Hosted implements wire.Engine.
func (e engine) Hosted(name string) (wire.Kind, bool) {
	k, ok := e.n.kinds[name]
	return k, ok
}

// A mesh has no grains. Only the action of an invariant, and a move of elements between variables, get as far as calling these
// three methods.

func (engine) Call(context.Context, wire.ID, wire.Invocation) error        { return errNoSilos }
func (engine) Atomic(context.Context, wire.Closure) error                  { return errNoSilos }
func (engine) Outcome(context.Context, wire.BlockID) (wire.Outcome, error) { return 0, errNoSilos }

// sourcesOf returns the kinds that a view is computed from, or nil if one is missing or is not a variable.
func (b build) sourcesOf(view string) (kinds []string) {
	graph := follow.GraphOf(b.kinds, view)
	if graph == nil {
		return nil
	}

	for _, node := range graph.Nodes() {
		if len(node.Inputs) > 0 {
			continue
		}
		if b.kinds[node.Source].Variable() == nil {
			return nil
		}

		kinds = append(kinds, node.Source)
	}

	return kinds
}

// uncomputableViewError returns an error that explains why the node cannot compute a view.
func (b build) uncomputableViewError(view string) error {
	if kinds := b.sourcesOf(view); kinds != nil {
		return fmt.Errorf("view %s needs all of %q: %w", view, kinds, ErrNoInterest)
	}
	return fmt.Errorf("view %s: %w: it reads an index of grains, or something that Config.Grains lacks", view, wire.ErrUnsupported)
}

// sources implements derive.Families, through which views read the node's variables.
type sources Node

// Whole returns 0 unless the node holds the kind completely, with all its keys. After any time during which it did not, the result
// is a different number, so a view notices that it may have missed changes.
func (s *sources) Whole(kind string) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fullyHeldKinds[kind]
}

// Held returns the keys of a kind that the node holds. A single variable has the key "", even before its first write.
func (s *sources) Held(kind string) (keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.fullyHeldKinds[kind] != 0 && !s.kinds[kind].Variable().Family {
		return []string{""}
	}

	for _, id := range s.machine.IDs((*Node)(s).interestIn(kind)) {
		keys = append(keys, id.Key())
	}

	return keys
}

// Pull stores in tail the novelties since tail's position. If the change log lacks that position, Pull returns the whole state
// instead.
func (s *sources) Pull(id wire.ID, tail *wire.Tail) (state []byte, held bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	held = s.machine.Interest().Has(id)
	if held && !s.changeLogs.pull(id, tail) {
		state = s.machine.State(id).State()
		tail.Reset = true
	}

	return state, held
}
