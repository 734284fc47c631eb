package dataflow

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// OperatorError is the error of reading a view whose operator has stopped because one of its functions panicked, or of reading a
// view that is computed from such a view. Its fields are:
//   - [wire.OperatorError.Operator] is the name of the graph node whose function panicked.
//   - [wire.OperatorError.Place] is the file:line of that node's declaration.
//   - [wire.OperatorError.Element] is the element on which the function panicked, as text.
//   - [wire.OperatorError.Panic] is the panic value, as text.
//
// The view is complete again when that element is removed or changed, or when the function is fixed.
type OperatorError = wire.OperatorError

// BuildError is the error of reading a view that no silo computes as the reader's build does: the silos have changed or removed
// the view, or do not have it yet. Its field [wire.BuildError.View] is the view's name. It matches grains.ErrIncompatible. The
// view resumes when a silo with the reader's build starts.
type BuildError = wire.BuildError

// ErrReset is the error of reading a view with a session token (variable.WithSession) after a source of the view, or an operator
// with several inputs, has restarted, on the same silo or on another. The view may then lack changes that the token's reader has
// seen. The error is returned once, and the next read continues from the view's current state.
//
// The read does not wait instead, because what the old operator showed may be on a silo that never returns.
var ErrReset = wire.ErrReset

// Frontier records which updates of its source a view contains. [wire.Frontier.Ingress] identifies the running instance of the
// source that has numbered the updates, and [wire.Frontier.Number] is the number of the last update.
type Frontier = wire.Frontier

// View is the output of an operator. Its methods may be called from any goroutine. The first call on a node (a silo, a client or
// a device) waits until the node has a copy of the output, or until ctx ends. After that, reads are local. Each node with a copy
// is one more reader for the operator. Methods fail if ctx ends, if this node was not given the operator (grains.ErrNoSuchKind),
// if no silo has this build of it (*[BuildError]), or if a function of the operator has panicked (*[OperatorError]).
type View[E any] struct {
	engine          wire.Engine
	name            string
	requireComplete bool // reads fail while variables of its sources are unreachable
}

// completeReader marks the engine of a process on a silo. Its reads of a view fail while variables are unreachable, because the
// process would otherwise store that their elements are gone.
type completeReader interface{ ReadsWhole() }

// localReader is the engine of a device that computes all views from the variables that it holds.
type localReader interface{ ComputesLocally() }

func isLocal(e wire.Engine) bool {
	_, local := e.(localReader)
	return local
}

// clusterGuard is the engine of a client. The context that UntilBarred returns ends with wire.ErrOtherCluster if another cluster
// has replaced the client's cluster.
type clusterGuard interface {
	UntilBarred(ctx context.Context) (_ context.Context, done func())
}

// completeCopy is a copy of a view. Its UseWhole gives access to the elements, but fails while variables of its sources are
// unreachable.
type completeCopy interface {
	UseWhole(use func(materialized any)) error
}

// On returns the view of n for use at p. It makes no call.
func On[E any](p variable.Place, n flow.Node[E]) *View[E] {
	_, requireComplete := wire.Of(p).(completeReader)
	return &View[E]{wire.Of(p), n.Spec().Name, requireComplete}
}

// ID returns the ID by which a device holds the view.
func (v *View[E]) ID() wire.ID { return wire.NewID(v.name, "") }

// Local reports whether the view was created at the place that edge.Node.Local returns. Then the device computes all its results,
// from the variables that it holds.
func (v *View[E]) Local() bool { return isLocal(v.engine) }

// All returns the elements, in no particular order.
func (v *View[E]) All(ctx context.Context) (iter.Seq[E], error) {
	var all []E
	err := v.use(ctx, func(m viewCopy) {
		all = make([]E, 0, m.Len())
		for e := range m.All() {
			typed, _ := e.(E)
			all = append(all, typed)
		}
	})

	return func(yield func(E) bool) {
		for _, e := range all {
			if !yield(e) {
				return
			}
		}
	}, err
}

// Contains reports whether the view has the element e.
func (v *View[E]) Contains(ctx context.Context, e E) (found bool, err error) {
	err = v.use(ctx, func(m viewCopy) { found = m.Contains(e) })
	return found, err
}

// Len returns the number of elements.
func (v *View[E]) Len(ctx context.Context) (n int, err error) {
	err = v.use(ctx, func(m viewCopy) { n = m.Len() })
	return n, err
}

// Frontier returns the frontier that records which updates of its sources the view contains.
func (v *View[E]) Frontier(ctx context.Context) (Frontier, error) {
	f, err := v.engine.Follow(ctx, v.name) // returns this node's copy of the view
	if err != nil {
		return Frontier{}, err
	}
	return f.Frontier(), nil
}

// Change is a change of a view.
type Change[E any] struct {
	// Born holds the elements that were added to the view, and Died holds those that were removed.
	Born, Died []E
	// Reset reports whether the operator has restarted from its variables since the last change. In that case, Died may contain
	// elements that nobody removed, because the operator has not seen them yet. A later change has them in Born.
	Reset bool
	// Local reports whether a device has computed the change: see [View.Local].
	Local bool
}

// Watch yields the whole view as the first change, and then each further change. When ctx ends, the sequence ends with the
// context's error. It also ends with an *[OperatorError] or a *[BuildError]. To continue, call Watch again. If the reader is
// slow, several changes are combined into one, which omits elements that were added and removed again in between.
//
// In a grain method that returns an iterator, other calls of the grain run while Watch waits for the next change.
func (v *View[E]) Watch(ctx context.Context) iter.Seq2[Change[E], error] {
	return func(yield func(Change[E], error) bool) {
		ctx := ctx
		if client, ok := v.engine.(clusterGuard); ok {
			var done func()
			ctx, done = client.UntilBarred(ctx)
			defer done()
		}

		f, err := v.engine.Follow(ctx, v.name)
		kind, _ := v.engine.Hosted(v.name)
		stopped := false
		if err == nil {
			err = f.Watch(ctx, func(added, removed any, reset bool) bool {
				if node := kind.Node(); node != nil { // all watchers share the same elements, so copy them
					added = node.Copy(added)
					removed = node.Copy(removed)
				}

				c := Change[E]{Reset: reset, Local: v.Local()}
				c.Born, _ = added.([]E)
				c.Died, _ = removed.([]E)
				stopped = !yield(c, nil)

				return !stopped
			})
		}

		if cause := context.Cause(ctx); errors.Is(cause, wire.ErrOtherCluster) {
			err = cause
		}
		if err != nil && !stopped {
			yield(Change[E]{}, err)
		}
	}
}

// viewCopy is a node's copy of a view. Its elements have the view's type.
type viewCopy interface {
	Len() int
	Contains(element any) bool
	All() iter.Seq[any]
	Narrowed(prefix string) iter.Seq[any]
}

// use calls useCopy for this view. It first checks that this node's view of that name has elements of type E.
func (v *View[E]) use(ctx context.Context, use func(viewCopy)) error {
	if kind, _ := v.engine.Hosted(v.name); kind.Node() != nil {
		if _, ok := wire.NodeCodec[E](kind); !ok {
			return fmt.Errorf("view %s has no elements of type %s on this node: %w: two nodes share the name",
				v.name, reflect.TypeOf((*E)(nil)).Elem(), wire.ErrNoSuchKind)
		}
	}

	return useCopy(ctx, v.engine, v.name, v.requireComplete, use)
}

// useCopy calls use with the copy of a view. If requireComplete is true, it fails while variables of the view's sources are
// unreachable.
func useCopy(ctx context.Context, engine wire.Engine, name string, requireComplete bool, use func(viewCopy)) error {
	followed, err := engine.Follow(ctx, name)
	if err != nil {
		return err
	}

	typed := func(m any) { use(m.(viewCopy)) }
	sessionCopy, supportsSessions := followed.(wire.Stamped)
	checkedCopy, checksCompleteness := followed.(completeCopy)
	switch s := wire.ConsistencyOf(ctx).Session; {
	case supportsSessions && s != nil:
		// A read with a session token must not show an older state than the token has recorded. UseIn checks that. If the view
		// must also be complete, that is checked afterwards.
		err = sessionCopy.UseIn(ctx, s, typed)
		if err == nil && checksCompleteness && requireComplete {
			err = checkedCopy.UseWhole(func(any) {})
		}
	case checksCompleteness && requireComplete:
		err = checkedCopy.UseWhole(typed)
	default:
		followed.Use(typed)
	}

	return err
}
